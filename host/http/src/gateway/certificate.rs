//! TLS with a certificate that is reloaded from its files.

use std::io::{self, Error, ErrorKind};
use std::mem::replace;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use coracle_server::internal::Staleness;
use coracle_server::internal::unicode::Transcoder;
use log::warn;
use tokio::net::TcpStream;
use tokio::time::sleep;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use tokio_rustls::rustls::server::{
    NoServerSessionStorage, ServerSessionMemoryCache, StoresServerSessions,
};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{self, ServerConfig};
use tokio_rustls::server::TlsStream;

use super::authorities::{Authorities, Verifier};
use super::client_certificate::{ClientCertificate, Expiries};
use super::files::{Reload, Watched, check_mode, named, read_bounded, text, watch};
use super::refusals::Refusals;
use super::settings::{Certificate, Settings};
use super::x509::Validity;
use crate::expiry::Expiry;

/// The TLS side of a listener.
pub struct Encryption {
    pub files: Arc<Files>,
    clients: Arc<Expiries>,
    refusals: Refusals,
    alpn: Vec<Vec<u8>>,
}

/// The two are loaded separately, so that a bad key does not keep a removed authority in use.
pub struct Files {
    identity: Watched<Identity>,
    authorities: Option<Watched<Authorities>>,
}

impl Encryption {
    /// Performs a handshake with the present files, and reports a certificate that it refuses.
    ///
    /// # Errors
    /// If the handshake fails. The stream comes back, so that it can be closed gracefully.
    pub async fn accept(
        &self,
        stream: TcpStream,
        from: SocketAddr,
    ) -> Result<(TlsStream<TcpStream>, Option<ClientCertificate>), (Error, TcpStream)> {
        let (identity, started) = (self.files.identity.value(), UnixTime::now());
        let authorities = self.files.authorities();
        let verifier = authorities
            .clone()
            .map(|authorities| Arc::new(Verifier { authorities, refusal: OnceLock::new() }));
        let acceptor = match self.acceptor(&identity, verifier.clone()) {
            Ok(acceptor) => acceptor,
            Err(error) => return Err((Error::other(error), stream)),
        };
        let accepted = acceptor.accept(stream).into_fallible().await;
        if let Some(refusal) = verifier.as_ref().and_then(|it| it.refusal.get()) {
            self.refusals.record(from, refusal);
        }
        let stream = accepted?;
        let chain = stream.get_ref().1.peer_certificates().zip(authorities);
        let client = chain.and_then(|(chain, it)| ClientCertificate::new(from, chain, it, started));
        Ok((stream, client))
    }

    fn acceptor(
        &self,
        identity: &Identity,
        verifier: Option<Arc<Verifier>>,
    ) -> Result<TlsAcceptor, rustls::Error> {
        let builder = ServerConfig::builder_with_provider(Arc::clone(&identity.provider))
            .with_safe_default_protocol_versions()?;
        // A resumed session would keep its first certificate, even after the client has renewed it.
        let (builder, sessions): (_, Arc<dyn StoresServerSessions>) = match verifier {
            Some(it) => {
                (builder.with_client_cert_verifier(it), Arc::new(NoServerSessionStorage {}))
            }
            None => (builder.with_no_client_auth(), Arc::clone(&identity.sessions)),
        };
        let key = Arc::new(SingleCertAndKey::from(Arc::clone(&identity.key)));
        let mut settings = builder.with_cert_resolver(key);
        settings.alpn_protocols.clone_from(&self.alpn);
        settings.session_storage = sessions;
        Ok(Arc::new(settings).into())
    }

    /// Waits until a connected client's certificate is no longer admitted. Closing the connection
    /// then ends its streams too, and makes the client load a renewed certificate.
    pub async fn until_invalid(&self, mut client: ClientCertificate, interval: Duration) {
        let mut listed = client.list_in(&self.clients, UnixTime::now());
        while let Some(authorities) = self.files.authorities() {
            match client.check(&authorities, UnixTime::now()) {
                Ok(false) => {}
                // Its chain may end at another time now.
                Ok(true) => {
                    drop(replace(&mut listed, client.list_in(&self.clients, UnixTime::now())));
                }
                Err(refusal) => return self.refusals.record(client.from, &refusal),
            }
            drop(authorities);
            sleep(interval).await;
        }
    }

    /// When the first certificate expires: this node's, an authority's or a connected client's.
    pub fn expiry(&self) -> Option<Expiry> {
        first_expiry(&self.files, &self.clients)
    }

    /// Reloads the files when they change, and keeps their state in the node's status.
    pub fn watch(
        &self,
        interval: Duration,
        staleness: Option<Staleness>,
    ) -> impl Future<Output = ()> + use<> {
        let (files, clients) = (Arc::clone(&self.files), Arc::clone(&self.clients));
        let report = move |staleness: &Staleness, is_stale| {
            staleness.set_certificate(is_stale);
            // Zero stands for unknown.
            let expiry = first_expiry(&files, &clients);
            staleness.set_certificate_expiry(expiry.map_or(0, |Expiry(end)| end));
        };
        staleness.iter().for_each(|staleness| report(staleness, false));
        watch(Arc::clone(&self.files) as _, interval, staleness, report)
    }
}

fn first_expiry(files: &Files, clients: &Expiries) -> Option<Expiry> {
    let authority = files.authorities().and_then(|it| it.first_expiry());
    [files.identity.value().expiry, authority, clients.first()].into_iter().flatten().min()
}

impl Files {
    fn authorities(&self) -> Option<Arc<Authorities>> {
        self.authorities.as_ref().map(Watched::value)
    }
}

impl Reload for Files {
    fn reload(&self) -> bool {
        let is_stale = self.identity.reload();
        self.authorities.as_ref().is_some_and(Reload::reload) || is_stale
    }
}

/// The content of the files with the certificate and its key.
#[derive(Debug)]
struct Identity {
    key: Arc<CertifiedKey>,
    sessions: Arc<dyn StoresServerSessions>,
    provider: Arc<CryptoProvider>,
    expiry: Option<Expiry>,
}

/// Reads the certificate, its key and the authorities, if the settings name any.
///
/// # Errors
/// If a file cannot be read, the key is not private or does not match the certificate, or there are
/// only authorities.
pub fn open(settings: &Settings, alpn: &[&str]) -> io::Result<Option<Encryption>> {
    let Some(certificate) = &settings.certificate else {
        let lack = Error::new(ErrorKind::InvalidInput, "client certificates need TLS");
        return settings.client_authorities.as_ref().map_or(Ok(None), |it| Err(named(it, &lack)));
    };
    let paths = vec![certificate.chain.clone(), certificate.key.clone()];
    let (certificate, allow_readable) = (certificate.clone(), settings.allow_readable_secrets);
    let identity = Watched::open(paths, move || {
        let identity = read_identity(&certificate)?;
        check_mode(&certificate.key, allow_readable).map_err(|it| named(&certificate.key, &it))?;
        Ok(identity)
    })?;
    let authorities = settings.client_authorities.clone().map(|path| {
        let paths = vec![path.clone()];
        Watched::open(paths, move || read_authorities(&path).map_err(|error| named(&path, &error)))
    });
    Ok(Some(Encryption {
        files: Arc::new(Files { identity, authorities: authorities.transpose()? }),
        clients: Arc::default(),
        refusals: Refusals::new(settings.staleness.clone()),
        alpn: alpn.iter().map(|name| name.as_bytes().to_vec()).collect(),
    }))
}

fn read_identity(Certificate { chain, key }: &Certificate) -> io::Result<Identity> {
    let provider = Arc::new(provider());
    let certificates = read_chain(chain).map_err(|error| named(chain, &error))?;
    let secret = read_key(key).map_err(|error| named(key, &error))?;
    let key = CertifiedKey::from_der(certificates, secret, &provider).map_err(|error| {
        let (path, why) = match error {
            rustls::Error::InconsistentKeys(_) => {
                (key, format!("it is not the key of the certificate in {}", chain.display()))
            }
            rustls::Error::InvalidCertificate(_) => {
                (chain, format!("it is no certificate: {error}"))
            }
            _ => (key, format!("the key cannot be used: {error}")),
        };
        named(path, &invalid(why))
    })?;
    if key.cert.iter().any(|der| Validity::of(der).is_none()) {
        let path = chain.display();
        warn!("{path}: the expiry of a certificate cannot be read, so it is not monitored");
    }
    let expiry = key.cert.iter().filter_map(|der| Some(Expiry(Validity::of(der)?.end))).min();
    let sessions = ServerSessionMemoryCache::new(SESSIONS);
    Ok(Identity { key: Arc::new(key), sessions, provider, expiry })
}

fn read_authorities(path: &Path) -> io::Result<Authorities> {
    Authorities::new(path, &read_chain(path)?, &Arc::new(provider()))
}

/// Reads certificates in PEM, or one in DER.
///
/// # Errors
/// If the file is unreadable, or has none. They do not name the file.
pub fn read_chain(path: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    let bytes = read_bounded(path)?;
    if is_der(&bytes) {
        return Ok(vec![bytes.into()]);
    }
    let text = pem_text(&bytes)?;
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    let certificates = certificates.map_err(|error| invalid(format!("it is damaged: {error}")))?;
    if certificates.is_empty() {
        let why = "it contains no certificate: it must begin with -----BEGIN CERTIFICATE-----";
        return Err(invalid(why.to_owned()));
    }
    Ok(certificates)
}

/// Reads a private key in PEM or DER.
///
/// # Errors
/// If the file is unreadable, or has none without a passphrase. They do not name the file.
pub fn read_key(path: &Path) -> io::Result<PrivateKeyDer<'static>> {
    let bytes = read_bounded(path)?;
    if is_der(&bytes) {
        return PrivateKeyDer::try_from(bytes).map_err(|why| invalid(why.to_owned()));
    }
    let text = pem_text(&bytes)?;
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|_| {
        let why = if text.contains("ENCRYPTED") {
            "it needs a passphrase: `openssl pkey -in OLD -out NEW` writes the key without one"
        } else {
            "it contains no private key: it must have a line such as -----BEGIN PRIVATE KEY-----"
        };
        invalid(why.to_owned())
    })
}

#[expect(deprecated, reason = "what replaces it builds for fewer machines")]
pub fn provider() -> CryptoProvider {
    ring::default_provider()
}

/// The parser ignores what surrounds the PEM blocks, where OpenSSL writes names in Latin-1. Only a
/// file without a block has to be text.
fn pem_text(bytes: &[u8]) -> io::Result<String> {
    let lenient = io::read_to_string(Transcoder::new(bytes))?.replace('\u{feff}', "");
    if lenient.contains("-----BEGIN ") { Ok(lenient) } else { text(bytes) }
}

/// DER starts with the tag of an ASN.1 sequence.
fn is_der(bytes: &[u8]) -> bool {
    bytes.first() == Some(&0x30)
}

fn invalid(why: String) -> Error {
    Error::new(ErrorKind::InvalidData, why)
}

/// The sessions that clients can resume, as many as rustls keeps by default.
const SESSIONS: usize = 256;
