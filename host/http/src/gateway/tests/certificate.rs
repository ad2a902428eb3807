//! HTTPS.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coracle_server::internal::Staleness;
use rcgen::{CertificateParams, CertifiedKey, KeyPair, date_time_ymd, generate_simple_self_signed};
use tempfile::TempDir;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use super::{HELLO, PATIENT, SHORT, ask, connect, expect, local, start};
use crate::expiry::Expiry;
use crate::gateway::certificate::{Encryption, provider};
use crate::gateway::files::Reload as _;
use crate::gateway::settings::Certificate;

struct Files {
    _folder: TempDir,
    certificate: Certificate,
}

impl Files {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let path = |name| -> PathBuf { folder.path().join(name) };
        let certificate = Certificate { chain: path("cert.pem"), key: path("key.pem") };
        // Only its owner can read a temporary file.
        tempfile::NamedTempFile::new_in(&folder).unwrap().persist(&certificate.key).unwrap();
        Self { certificate, _folder: folder }
    }

    /// Writes a new certificate and key, and returns the certificate to trust.
    fn renew(&self) -> CertificateDer<'static> {
        let (chain, key, der) = made();
        fs::write(&self.certificate.chain, chain).unwrap();
        fs::write(&self.certificate.key, key).unwrap();
        der
    }

    #[track_caller]
    fn fail(&self, part: &str) {
        let error = open(&self.certificate, &[]).err().unwrap().to_string();
        assert!(error.contains(part), "{error}");
    }
}

fn made() -> (String, String, CertificateDer<'static>) {
    let CertifiedKey { cert, signing_key } =
        generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    (cert.pem(), KeyPair::serialize_pem(&signing_key), cert.der().clone())
}

fn open(certificate: &Certificate, alpn: &[&str]) -> std::io::Result<Encryption> {
    let mut settings = local();
    settings.certificate = Some(certificate.clone());
    crate::gateway::certificate::open(&settings, alpn).map(Option::unwrap)
}

/// The response to a client that trusts only this certificate.
fn ask_sealed(at: SocketAddr, trusted: &CertificateDer<'static>) -> std::io::Result<String> {
    let mut roots = RootCertStore::empty();
    roots.add(trusted.clone()).unwrap();
    let settings = ClientConfig::builder_with_provider(Arc::new(provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let client =
        ClientConnection::new(Arc::new(settings), "localhost".try_into().unwrap()).unwrap();
    let mut stream = StreamOwned::new(client, connect(at));
    stream.write_all(HELLO.replace("host:", "connection: close\r\nhost:").as_bytes())?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}

#[test]
fn a_new_certificate_is_used_without_a_restart() {
    let (files, mut settings) = (Files::new(), local());
    let first = files.renew();
    settings.certificate = Some(files.certificate.clone());
    let gateway = start(&settings, PATIENT);
    assert!(gateway.link().starts_with("https://"));
    expect(&ask_sealed(gateway.address(), &first).unwrap(), "200", "page");
    let second = files.renew();
    let start = Instant::now();
    while ask_sealed(gateway.address(), &second).is_err() {
        assert!(start.elapsed() < Duration::from_secs(20), "it still shows the old one");
        std::thread::sleep(Duration::from_millis(10));
    }
    assert!(ask_sealed(gateway.address(), &first).is_err());
    expect(&ask(gateway.address(), HELLO), "400", "https://");
}

#[test]
fn a_certificate_that_cannot_be_reloaded_is_reported_until_it_can() {
    let (files, mut settings, staleness) = (Files::new(), local(), Staleness::default());
    let first = files.renew();
    settings.certificate = Some(files.certificate.clone());
    settings.staleness = Some(staleness.clone());
    let gateway = start(&settings, PATIENT);
    let wait_for = |is_stale| {
        let start = Instant::now();
        while staleness.credentials().certificate != is_stale {
            assert!(start.elapsed() < Duration::from_secs(20), "stale is not {is_stale}");
            std::thread::sleep(Duration::from_millis(10));
        }
    };
    let (chain, key, second) = made();
    fs::write(&files.certificate.chain, chain).unwrap();
    wait_for(true);
    expect(&ask_sealed(gateway.address(), &first).unwrap(), "200", "page");
    fs::write(&files.certificate.key, key).unwrap();
    wait_for(false);
    expect(&ask_sealed(gateway.address(), &second).unwrap(), "200", "page");
}

#[test]
fn a_client_that_does_not_finish_its_handshake_gives_up_its_place() {
    let (files, mut settings) = (Files::new(), local());
    let trusted = files.renew();
    settings.certificate = Some(files.certificate.clone());
    settings.connections = 1;
    let gateway = start(&settings, SHORT);
    let mut stuck = connect(gateway.address());
    stuck.write_all(&[22, 3, 1]).unwrap();
    std::thread::sleep(Duration::from_millis(1100));
    expect(&ask_sealed(gateway.address(), &trusted).unwrap(), "200", "page");
}

#[test]
fn files_of_other_systems_are_understood_and_wrong_ones_named() {
    let files = Files::new();
    let Certificate { chain, key } = &files.certificate;
    files.fail(&format!("cert.pem: {}", fs::read(chain).unwrap_err()));
    let (good_chain, good_key, der) = made();
    fs::write(chain, good_chain.replace('\n', "\r\n")).unwrap();
    fs::write(key, good_key.replace('\n', "\r\n")).unwrap();
    assert!(open(&files.certificate, &[]).is_ok(), "lines may end as on Windows");
    fs::write(chain, format!("\u{feff}{good_chain}\u{feff}{}", made().0)).unwrap();
    fs::write(key, format!("\u{feff}{good_key}")).unwrap();
    assert!(open(&files.certificate, &[]).is_ok(), "it may have byte-order marks");
    fs::write(chain, [b"friendlyName: Z\xfcrich\n", good_chain.as_bytes(), b"\0"].concat())
        .unwrap();
    assert!(open(&files.certificate, &[]).is_ok(), "anything may surround the blocks");
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    fs::write(chain, utf16(&format!("\u{feff}{good_chain}"))).unwrap();
    assert!(open(&files.certificate, &[]).is_ok(), "it may be in UTF-16");
    fs::write(chain, utf16(&good_chain)).unwrap();
    files.fail("cert.pem: line 1: the text is not UTF-8");
    fs::write(chain, &der).unwrap();
    assert!(open(&files.certificate, &[]).is_ok(), "it may be in DER");
    fs::write(chain, &der[..99]).unwrap();
    files.fail("cert.pem: it is no certificate");
    fs::write(chain, made().0).unwrap();
    files.fail("key.pem: it is not the key of the certificate in ");
    fs::write(chain, &good_key).unwrap();
    files.fail("cert.pem: it contains no certificate");
    fs::write(chain, &good_chain).unwrap();
    fs::write(key, &good_chain).unwrap();
    files.fail("key.pem: it contains no private key");
    fs::write(key, good_key.replace(" PRIVATE", " ENCRYPTED PRIVATE")).unwrap();
    files.fail("key.pem: it needs a passphrase");
    for (bytes, refusal) in [(1 << 20, "the text is not UTF-8"), ((1 << 20) + 1, "limit of 1 MiB")]
    {
        fs::File::create(key).unwrap().set_len(bytes).unwrap();
        files.fail(refusal);
    }
}

#[test]
fn a_chain_expires_with_its_first_certificate_and_a_renewal_is_noticed() {
    let (files, key) = (Files::new(), KeyPair::generate().unwrap());
    let until = |year| {
        let mut parameters = CertificateParams::default();
        parameters.not_after = date_time_ymd(year, 1, 1);
        parameters.self_signed(&key).unwrap().pem()
    };
    fs::write(&files.certificate.key, key.serialize_pem()).unwrap();
    fs::write(&files.certificate.chain, until(2060) + &until(2020)).unwrap();
    let encryption = open(&files.certificate, &[]).unwrap();
    assert_eq!(encryption.expiry(), Some(Expiry(1_577_836_800)));
    // From 2050 on, dates have another encoding.
    fs::write(&files.certificate.chain, until(2060)).unwrap();
    assert_eq!([encryption.files.reload(), encryption.files.reload()], [false; 2]);
    assert_eq!(encryption.expiry(), Some(Expiry(2_840_140_800)));
}

#[test]
fn authorities_need_tls_and_a_usable_file() {
    let (files, mut settings) = (Files::new(), local());
    files.renew();
    settings.client_authorities = Some(files.certificate.key.clone());
    let refusal = |settings: &_| crate::Gateway::check(settings).unwrap_err().to_string();
    assert!(refusal(&settings).ends_with("key.pem: client certificates need TLS"));
    settings.certificate = Some(files.certificate.clone());
    assert!(refusal(&settings).contains("key.pem: it contains no certificate"));
}

#[cfg(unix)]
#[test]
fn a_key_that_all_users_can_read_needs_the_option() {
    use std::os::unix::fs::PermissionsExt as _;

    let files = Files::new();
    files.renew();
    fs::set_permissions(&files.certificate.key, fs::Permissions::from_mode(0o644)).unwrap();
    files.fail("key.pem: every user on this machine can read it");
    let mut settings = local();
    (settings.certificate, settings.allow_readable_secrets) = (Some(files.certificate), true);
    assert!(crate::gateway::certificate::open(&settings, &[]).is_ok());
}
