//! The client's side of TLS.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::{self, PemObject};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{self, ClientConfig, InconsistentKeys, RootCertStore};

/// The PEM files for a connection to etcd.
pub struct Tls {
    /// The authorities that may have signed etcd's certificate.
    pub authorities: PathBuf,
    /// The client's certificate and its key.
    pub identity: Option<(PathBuf, PathBuf)>,
}

impl Tls {
    /// Reads the files. An error names the one at fault.
    pub(super) fn connector(&self) -> Result<TlsConnector, String> {
        #[expect(deprecated, reason = "what replaces it builds for fewer machines")]
        let provider = Arc::new(ring::default_provider());
        let mut roots = RootCertStore::empty();
        for certificate in certificates(&self.authorities)? {
            roots.add(certificate).map_err(|error| named(&self.authorities, error))?;
        }
        let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .with_root_certificates(roots);
        let mut config = match &self.identity {
            Some((chain, key)) => {
                builder.with_client_cert_resolver(Arc::new(identity(chain, key, &provider)?))
            }
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Arc::new(config).into())
    }
}

fn identity(
    chain: &Path,
    key: &Path,
    provider: &CryptoProvider,
) -> Result<SingleCertAndKey, String> {
    let secret = PrivateKeyDer::from_pem_file(key);
    let secret = secret.map_err(|error| unreadable(key, error, "unencrypted private key"))?;
    let signer = provider.key_provider.load_private_key(secret).map_err(|it| named(key, it))?;
    let identity = CertifiedKey::new(certificates(chain)?, signer);
    // The rest is for etcd to judge: unlike rustls, it accepts certificates of X.509 version 1.
    if identity.keys_match() == Err(rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch))
    {
        return Err(named(key, format_args!("it is not the key of {}", chain.display())));
    }
    Ok(identity.into())
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_file_iter(path).and_then(Iterator::collect);
    let all = all.and_then(|it| if it.is_empty() { Err(pem::Error::NoItemsFound) } else { Ok(it) });
    all.map_err(|error| unreadable(path, error, "certificate"))
}

fn unreadable(path: &Path, error: pem::Error, wanted: &str) -> String {
    match error {
        pem::Error::NoItemsFound => named(path, format_args!("it has no {wanted} in PEM format")),
        pem::Error::Io(error) => named(path, error),
        error => named(path, error),
    }
}

fn named(path: &Path, why: impl fmt::Display) -> String {
    format!("{}: {why}", path.display())
}
