//! TLS with a certificate that is reloaded from its files.

use std::io::{self, Error, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use coracle_server::Staleness;
use log::warn;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::server::{ClientHello, ResolvesServerCert};
use tokio_rustls::rustls::sign::CertifiedKey;
use tokio_rustls::rustls::{self, ServerConfig};
use x509_cert::der::Decode as _;

use super::files::{Watched, named, read_bounded, watch};
use super::settings::Certificate;

/// The TLS acceptor and its certificate.
pub struct Encryption {
    pub acceptor: TlsAcceptor,
    pub files: Arc<Watched<Identity>>,
}

impl Encryption {
    /// Reloads the files when they change, and keeps their state in the node's status.
    pub fn watch(
        &self,
        interval: Duration,
        staleness: Option<Staleness>,
    ) -> impl Future<Output = ()> + use<> {
        let files = Arc::clone(&self.files);
        let report = move |staleness: &Staleness, is_stale| {
            staleness.set_certificate(is_stale);
            // Zero stands for unknown.
            staleness.set_certificate_expiry(files.value().expiry.map_or(0, |Expiry(end)| end));
        };
        staleness.iter().for_each(|staleness| report(staleness, false));
        watch(Arc::clone(&self.files) as _, interval, staleness, report)
    }
}

/// The content of the certificate and key files.
#[derive(Debug)]
pub struct Identity {
    key: Arc<CertifiedKey>,
    pub expiry: Option<Expiry>,
}

/// When the first certificate of a chain expires, in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Expiry(pub u64);

/// Reads a certificate and its key.
///
/// # Errors
/// If a file cannot be read, or the key does not match the certificate.
pub fn open(certificate: &Certificate, alpn: &[&str]) -> io::Result<Encryption> {
    let paths = [certificate.chain.clone(), certificate.key.clone()];
    let files = Arc::new(Watched::open(&paths, read)?);
    let settings = ServerConfig::builder_with_provider(Arc::new(provider()));
    let settings = settings.with_safe_default_protocol_versions().map_err(Error::other)?;
    let latest = Arc::new(Latest(Arc::clone(&files)));
    let mut settings = settings.with_no_client_auth().with_cert_resolver(latest);
    settings.alpn_protocols = alpn.iter().map(|name| name.as_bytes().to_vec()).collect();
    Ok(Encryption { acceptor: TlsAcceptor::from(Arc::new(settings)), files })
}

#[derive(Debug)]
struct Latest(Arc<Watched<Identity>>);

impl ResolvesServerCert for Latest {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.0.value().key))
    }
}

fn read(paths: &[PathBuf]) -> io::Result<Identity> {
    let [chain, key] = paths else { return Err(ErrorKind::InvalidInput.into()) };
    let certificates = read_chain(chain).map_err(|error| named(chain, &error))?;
    let secret = read_key(key).map_err(|error| named(key, &error))?;
    let key = CertifiedKey::from_der(certificates, secret, &provider()).map_err(|error| {
        let (path, why) = match error {
            rustls::Error::InconsistentKeys(_) => {
                (key, format!("it is not the key of the certificate in {}", chain.display()))
            }
            rustls::Error::InvalidCertificate(_) => {
                (chain, format!("it is no certificate: {error}"))
            }
            _ => (key, format!("it is no key that can be used: {error}")),
        };
        named(path, &invalid(why))
    })?;
    Ok(Identity { expiry: expiry(chain, &key.cert), key: Arc::new(key) })
}

/// TLS may accept a certificate that this stricter parser does not, so that is only a warning.
fn expiry(path: &Path, chain: &[CertificateDer<'_>]) -> Option<Expiry> {
    let ends = chain.iter().filter_map(|der| match x509_cert::Certificate::from_der(der) {
        Ok(parsed) => Some(parsed.tbs_certificate().validity().not_after.to_unix_duration()),
        Err(error) => {
            warn!("{}: the expiry of a certificate cannot be monitored: {error}", path.display());
            None
        }
    });
    ends.min().map(|end| Expiry(end.as_secs()))
}

fn read_chain(path: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    let bytes = read_bounded(path)?;
    if is_der(&bytes) {
        return Ok(vec![bytes.into()]);
    }
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&bytes).collect();
    let certificates = certificates.map_err(|error| invalid(format!("it is damaged: {error}")))?;
    if certificates.is_empty() {
        let why = "it has no certificate in it: it must begin with -----BEGIN CERTIFICATE-----";
        return Err(invalid(why.to_owned()));
    }
    Ok(certificates)
}

fn read_key(path: &Path) -> io::Result<PrivateKeyDer<'static>> {
    let bytes = read_bounded(path)?;
    if is_der(&bytes) {
        return PrivateKeyDer::try_from(bytes).map_err(|why| invalid(why.to_owned()));
    }
    PrivateKeyDer::from_pem_slice(&bytes).map_err(|_| {
        let is_locked = bytes.windows(9).any(|word| word == b"ENCRYPTED");
        let why = if is_locked {
            "it needs a passphrase: `openssl pkey -in OLD -out NEW` writes the key without one"
        } else {
            "it has no private key in it: it must have a line such as -----BEGIN PRIVATE KEY-----"
        };
        invalid(why.to_owned())
    })
}

#[expect(deprecated, reason = "what replaces it builds for fewer machines")]
pub fn provider() -> CryptoProvider {
    ring::default_provider()
}

/// DER starts with the tag of an ASN.1 sequence.
fn is_der(bytes: &[u8]) -> bool {
    bytes.first() == Some(&0x30)
}

fn invalid(why: String) -> Error {
    Error::new(ErrorKind::InvalidData, why)
}
