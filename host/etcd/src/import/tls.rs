//! The client's side of TLS.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};

use coracle_http::internal::{read_chain, read_key};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::{WebPkiServerVerifier, verify_server_name};
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{
    self, AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct,
    InconsistentKeys, RootCertStore, SignatureScheme,
};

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
        let (trusted, mut roots) = (certificates(&self.authorities)?, RootCertStore::empty());
        for certificate in &trusted {
            roots.add(certificate.clone()).map_err(|error| named(&self.authorities, error))?;
        }
        let inner =
            WebPkiServerVerifier::builder_with_provider(roots.into(), Arc::clone(&provider));
        let inner = inner.build().map_err(|error| named(&self.authorities, error))?;
        let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Verifier { inner, trusted }));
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

/// Also accepts a certificate that is itself among the trusted ones, as etcdctl does.
#[derive(Debug)]
struct Verifier {
    inner: Arc<WebPkiServerVerifier>,
    trusted: Vec<CertificateDer<'static>>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        match self.inner.verify_server_cert(end_entity, chain, name, ocsp, now) {
            Err(rustls::Error::InvalidCertificate(why))
                if lacks_only_an_issuer(&why) && self.trusted.iter().any(|it| it == end_entity) =>
            {
                verify_server_name(&ParsedCertificate::try_from(end_entity)?, name)?;
                Ok(ServerCertVerified::assertion())
            }
            verdict => verdict,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.inner.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.inner.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}

/// Whether a certificate is its own authority, or has an unknown one. Its dates are checked before either.
fn lacks_only_an_issuer(why: &CertificateError) -> bool {
    match why {
        CertificateError::UnknownIssuer => true,
        // rustls has no variant for this error.
        CertificateError::Other(other) => format!("{:?}", other.0) == "CaUsedAsEndEntity",
        _ => false,
    }
}

/// Describes a failed handshake, with its likely cause.
pub(super) fn explain(error: &io::Error) -> String {
    let hint = match error.get_ref().and_then(|it| it.downcast_ref::<rustls::Error>()) {
        Some(rustls::Error::AlertReceived(AlertDescription::HandshakeFailure)) => {
            "unless etcd wants another --cert, its key is probably of a kind that is not supported, such as \
             the P-521 of --auto-tls. Add http://127.0.0.1:PORT to its --listen-client-urls for now, and \
             import from there"
        }
        Some(rustls::Error::InvalidCertificate(why)) if lacks_only_an_issuer(why) => {
            "--cacert must have etcd's certificate, or the authority that signed it"
        }
        _ => "check the address, --cacert and --cert",
    };
    format!("TLS failed: {error}; {hint}")
}

fn identity(
    chain: &Path,
    key: &Path,
    provider: &CryptoProvider,
) -> Result<SingleCertAndKey, String> {
    let secret = read_key(key).map_err(|error| named(key, error))?;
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
    read_chain(path).map_err(|error| named(path, error))
}

fn named(path: &Path, why: impl fmt::Display) -> String {
    format!("{}: {why}", path.display())
}
