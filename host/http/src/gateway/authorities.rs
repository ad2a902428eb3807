//! The authorities of client certificates, and the rule for which certificates they admit.

use std::io::{self, Error, ErrorKind};
use std::path::Path;
use std::sync::{Arc, OnceLock};

use coracle_server::internal::CertificateFault;
use log::warn;
use tokio_rustls::rustls::client::danger::HandshakeSignatureValid;
use tokio_rustls::rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use tokio_rustls::rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, SignatureVerificationAlgorithm, UnixTime, alg_id,
};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::{
    self, CertificateError, DigitallySignedStruct, DistinguishedName, RootCertStore,
    SignatureScheme,
};
use x509_cert::certificate::Version;
use x509_cert::der::Encode as _;
use x509_cert::ext::pkix::BasicConstraints;
use x509_cert::spki::AlgorithmIdentifierOwned;

use super::x509::{self, Certificate, Validity};
use crate::expiry::Expiry;

/// The content of the file with the authorities.
#[derive(Debug)]
pub struct Authorities {
    authorities: Vec<Authority>,
    names: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
}

/// rustls ignores the validity of a root, so each has a verifier of its own.
#[derive(Debug)]
struct Authority {
    verifier: Arc<dyn ClientCertVerifier>,
    validity: Option<Validity>,
    /// When its renewal in the same file becomes valid.
    renewed_at: Option<u64>,
    has_usable_key: bool,
}

impl Authority {
    /// Whether a renewal takes over, so that its expiry ends no access.
    fn is_renewed(&self) -> bool {
        let end = self.validity.map_or(0, |it| it.end).max(UnixTime::now().as_secs());
        self.renewed_at.is_some_and(|start| start <= end)
    }
}

/// Why a client's certificate is refused.
#[derive(Clone, Debug)]
pub struct Refusal {
    pub subject: String,
    pub fault: CertificateFault,
    pub error: rustls::Error,
}

impl Authorities {
    /// Loads the certificates of the file at `path`, and warns of those that admit nobody.
    ///
    /// # Errors
    /// If one is malformed.
    pub fn new(
        path: &Path,
        certificates: &[CertificateDer<'_>],
        provider: &Arc<CryptoProvider>,
    ) -> io::Result<Self> {
        let algorithms = provider.signature_verification_algorithms;
        let (mut authorities, mut names) = (Vec::new(), Vec::new());
        let parsed: Vec<_> = certificates.iter().map(x509::parse).collect();
        for (certificate, old) in certificates.iter().zip(&parsed) {
            let renewal = |new| x509::renewal_start(new, old.as_ref()?);
            let mut roots = RootCertStore::empty();
            roots.add(certificate.clone()).map_err(|error| {
                Error::new(ErrorKind::InvalidData, format!("it is no certificate: {error}"))
            })?;
            names.extend(roots.subjects());
            let verifier =
                WebPkiClientVerifier::builder_with_provider(roots.into(), Arc::clone(provider));
            let authority = Authority {
                verifier: verifier.build().map_err(Error::other)?,
                validity: Validity::of(certificate),
                renewed_at: parsed.iter().flatten().filter_map(renewal).min(),
                has_usable_key: has_usable_key(certificate, &algorithms),
            };
            if let Some(flaw) = flaw(certificate, &algorithms).filter(|_| !authority.is_renewed()) {
                warn!("{}: the authority {:?} {flaw}", path.display(), x509::subject(certificate));
            }
            authorities.push(authority);
        }
        Ok(Self { authorities, names, algorithms })
    }

    /// Checks that an authority that is valid now has issued a client's certificate.
    ///
    /// # Errors
    /// If none has, or the certificate is not valid.
    pub fn verify(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Refusal> {
        let is_usable = |der| has_usable_key(der, &self.algorithms);
        let mut found =
            (CertificateFault::UnknownAuthority, CertificateError::UnknownIssuer.into());
        for Authority { verifier, validity, has_usable_key, .. } in &self.authorities {
            match verifier.verify_client_cert(end_entity, intermediates, now) {
                Ok(_) if validity.is_none_or(|it| it.contains(now)) => return Ok(()),
                Ok(_) => {
                    found = (CertificateFault::InvalidAuthority, CertificateError::Expired.into());
                }
                // The issuer has the same name, but another kind of key.
                Err(rustls::Error::InvalidCertificate(
                    CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
                )) if *has_usable_key && intermediates.iter().all(is_usable) => {}
                Err(error) if found.0 == CertificateFault::UnknownAuthority => {
                    found = (fault(end_entity, &error, now), error);
                }
                Err(_) => {}
            }
        }
        Err(Refusal { subject: x509::subject(end_entity), fault: found.0, error: found.1 })
    }

    /// The first expiry of an authority that has no renewal in the file.
    pub fn first_expiry(&self) -> Option<Expiry> {
        let last = self.authorities.iter().filter(|it| !it.is_renewed());
        last.filter_map(|it| Some(Expiry(it.validity?.end))).min()
    }

    /// When each authority expires, in seconds since 1970.
    pub fn expiries(&self) -> impl Iterator<Item = u64> {
        self.authorities.iter().filter_map(|it| Some(it.validity?.end))
    }
}

fn fault(
    end_entity: &CertificateDer<'_>,
    error: &rustls::Error,
    now: UnixTime,
) -> CertificateFault {
    use CertificateError as E;
    let parsed = x509::parse(end_entity);
    let fields = parsed.as_ref().map(Certificate::tbs_certificate);
    if fields.is_some_and(|it| it.version() == Version::V1) {
        return CertificateFault::Version1;
    }
    let constraints = fields.and_then(|it| it.get_extension::<BasicConstraints>().ok()?);
    if constraints.is_some_and(|(_, it)| it.ca) {
        return CertificateFault::IsAuthority;
    }
    let rustls::Error::InvalidCertificate(error) = error else { return CertificateFault::Other };
    match error {
        // The dates at fault are an intermediate's.
        E::Expired | E::ExpiredContext { .. } | E::NotValidYet | E::NotValidYetContext { .. }
            if Validity::of(end_entity).is_some_and(|it| it.contains(now)) =>
        {
            CertificateFault::InvalidAuthority
        }
        E::Expired | E::ExpiredContext { .. } => CertificateFault::Expired,
        E::NotValidYet | E::NotValidYetContext { .. } => CertificateFault::NotValidYet,
        // All authorities of `coracle certificates` have the same name.
        E::UnknownIssuer | E::BadSignature => CertificateFault::UnknownAuthority,
        E::InvalidPurpose | E::InvalidPurposeContext { .. } => CertificateFault::NotForClients,
        E::UnsupportedSignatureAlgorithmContext { .. }
        | E::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => CertificateFault::Algorithm,
        _ => CertificateFault::Other,
    }
}

/// Why an authority will not admit the clients that one would expect.
fn flaw(der: &CertificateDer<'_>, algorithms: &WebPkiSupportedAlgorithms) -> Option<&'static str> {
    let Some(certificate) = x509::parse(der) else {
        return Some("has dates that cannot be read, so it admits clients even after it expires");
    };
    let fields = certificate.tbs_certificate();
    let mut usable = algorithms_for(&certificate, algorithms).peekable();
    if usable.peek().is_none() {
        Some("admits nobody: its key must be P-256, P-384, Ed25519, or RSA of 2048 bits or more")
    } else if !Validity::of(der)?.contains(UnixTime::now()) {
        Some("admits nobody now: it has expired, or is not valid yet")
    } else if fields.subject() == fields.issuer()
        && !usable.any(|it| is_algorithm(certificate.signature_algorithm(), it.signature_alg_id()))
    {
        Some(
            "has signed itself with an unsupported algorithm, and certificates that it signs that \
             way are refused: sign them with SHA-256 or SHA-384",
        )
    } else {
        None
    }
}

/// Whether its key has a supported algorithm. True if it cannot be parsed.
fn has_usable_key(der: &CertificateDer<'_>, algorithms: &WebPkiSupportedAlgorithms) -> bool {
    x509::parse(der).is_none_or(|it| algorithms_for(&it, algorithms).next().is_some())
}

/// The algorithms that can verify a signature by this certificate's key.
fn algorithms_for(
    certificate: &Certificate,
    algorithms: &WebPkiSupportedAlgorithms,
) -> impl Iterator<Item = &'static dyn SignatureVerificationAlgorithm> {
    let key = certificate.tbs_certificate().subject_public_key_info();
    let is_short = is_algorithm(&key.algorithm, alg_id::RSA_ENCRYPTION)
        && key.subject_public_key.raw_bytes().len() < MIN_RSA_BYTES;
    let all = algorithms.all.iter().copied();
    all.filter(move |it| !is_short && is_algorithm(&key.algorithm, it.public_key_alg_id()))
}

/// rustls omits the two bytes that start the sequence.
fn is_algorithm(algorithm: &AlgorithmIdentifierOwned, id: AlgorithmIdentifier) -> bool {
    algorithm.to_der().is_ok_and(|der| der.get(2..) == Some(id.as_ref()))
}

/// Verifies the client of one handshake, and keeps the reason if it is refused.
#[derive(Debug)]
pub struct Verifier {
    pub authorities: Arc<Authorities>,
    pub refusal: OnceLock<Refusal>,
}

impl Verifier {
    /// Keeps the reason why a client could not prove that it has its certificate's key.
    fn refuse_signature(
        &self,
        end_entity: &CertificateDer<'_>,
        error: rustls::Error,
    ) -> rustls::Error {
        let is_usable = has_usable_key(end_entity, &self.authorities.algorithms);
        let fault = if is_usable { CertificateFault::Other } else { CertificateFault::Algorithm };
        self.refuse(Refusal { subject: x509::subject(end_entity), fault, error })
    }

    fn refuse(&self, refusal: Refusal) -> rustls::Error {
        self.refusal.get_or_init(|| refusal).error.clone()
    }
}

impl ClientCertVerifier for Verifier {
    /// Probes and clients with a token have no certificate.
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.authorities.names
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        match self.authorities.verify(end_entity, intermediates, now) {
            Ok(()) => Ok(ClientCertVerified::assertion()),
            Err(refusal) => Err(self.refuse(refusal)),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        end_entity: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, end_entity, signature, &self.authorities.algorithms)
            .map_err(|error| self.refuse_signature(end_entity, error))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        end_entity: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, end_entity, signature, &self.authorities.algorithms)
            .map_err(|error| self.refuse_signature(end_entity, error))
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.authorities.algorithms.supported_schemes()
    }
}

const MIN_RSA_BYTES: usize = 2048 / 8;
