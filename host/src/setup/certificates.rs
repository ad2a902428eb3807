//! `coracle certificates`: a private authority for TLS.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind, Write as _};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::{ArgGroup, Args};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, date_time_ymd,
};
use x509_cert::der::Decode as _;

use crate::system::files;

/// The certificates to issue.
#[derive(Args)]
#[command(group(ArgGroup::new("holders").multiple(true).required(true)))]
pub struct CertificatesArguments {
    /// Directory for the authority and the certificates
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Write NAME.crt and NAME.key for a server that clients reach at these names or addresses
    #[arg(long, value_name = "NAME=HOST,...", group = "holders", value_parser = parse_server)]
    server: Vec<Subject>,
    /// Write NAME.crt and NAME.key for a client
    #[arg(long, value_name = "NAME", group = "holders", value_parser = parse_client)]
    client: Vec<Subject>,
    /// How many days the certificates are valid. Use 800 for a server with clients on macOS or iOS
    #[arg(long, default_value_t = 1825, value_parser = clap::value_parser!(u32).range(1..=3650))]
    days: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Subject {
    name: String,
    /// Empty for a client.
    hosts: Vec<String>,
}

/// Issues the certificates, and prints the files that it wrote.
///
/// # Errors
/// If a name repeats, a file is somebody else's or cannot be written, or the directory has an unusable authority.
pub fn run(arguments: &CertificatesArguments) -> io::Result<()> {
    let CertificatesArguments { directory, server, client, days } = arguments;
    let mut names = BTreeSet::new();
    if let Some(Subject { name, .. }) =
        server.iter().chain(client).find(|it| !names.insert(&it.name))
    {
        return Err(io::Error::other(format!("{name} is named twice: give each its own name")));
    }
    names.iter().try_for_each(|name| check_own(directory, name))?;
    let now = SystemTime::UNIX_EPOCH.elapsed().map_err(io::Error::other)?;
    let issuer = authority(directory, now, *days)?;
    for Subject { name, hosts } in server.iter().chain(client) {
        let mut parameters = parameters(name, hosts, now, *days)?;
        parameters.use_authority_key_identifier_extension = true;
        parameters.is_ca = IsCa::ExplicitNoCa;
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages = vec![if hosts.is_empty() {
            ExtendedKeyUsagePurpose::ClientAuth
        } else {
            ExtendedKeyUsagePurpose::ServerAuth
        }];
        let key = new_key()?;
        let certificate = parameters.signed_by(&key, &issuer).map_err(io::Error::other)?;
        write(directory, name, &certificate.pem(), &key)?;
    }
    Ok(())
}

/// Refuses to replace files that this command has not written.
fn check_own(directory: &Path, name: &str) -> io::Result<()> {
    let [certificate, key] =
        ["crt", "key"].map(|extension| directory.join(format!("{name}.{extension}")));
    let read = |path: &Path| match files::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        text => text.map(Some),
    };
    let is_issued = read(&certificate)?.map(|text| {
        parse(&text).is_some_and(|it| {
            it.tbs_certificate().issuer().to_string() == format!("CN={AUTHORITY_NAME}")
        })
    });
    let foreign = match (is_issued, read(&key)?) {
        (Some(false), _) => certificate,
        (None, Some(_)) => key,
        (Some(true), Some(text)) if KeyPair::from_pem(&text).is_err() => key,
        (Some(true), _) | (None, None) => return Ok(()),
    };
    Err(io::Error::other(format!(
        "{} exists, and this command has not written it; nothing was changed. Choose another name or \
         directory",
        foreign.display()
    )))
}

/// Loads the directory's authority, which must last for `days`, or creates one.
fn authority(directory: &Path, now: Duration, days: u32) -> io::Result<Issuer<'static, KeyPair>> {
    let mut parameters = parameters(AUTHORITY_NAME, &[], now, AUTHORITY_DAYS)?;
    parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    let (path, key_path) = (directory.join("ca.crt"), directory.join("ca.key"));
    let text = match files::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound && !key_path.exists() => {
            let key = new_key()?;
            let certificate = parameters.self_signed(&key).map_err(io::Error::other)?;
            // Without its key, the certificate would only block the next attempt.
            write(directory, "ca", &certificate.pem(), &key)
                .inspect_err(|_| drop(std::fs::remove_file(&path)))?;
            return Ok(Issuer::new(parameters, key));
        }
        text => text?,
    };
    let refuse = |why: &str| files::named(&path)(io::Error::other(why));
    let key = KeyPair::from_pem(&files::read(&key_path)?).ok();
    let Some((expiry, key)) = key.and_then(|key| Some((own_expiry(&text, &key)?, key))) else {
        return Err(refuse(
            "this command did not create it with that ca.key: use another directory",
        ));
    };
    if expiry < now + days * DAY {
        return Err(refuse("it would expire first: lower --days, or use another directory"));
    }
    Ok(Issuer::new(parameters, key))
}

/// Some clients of TLS 1.2 support no other curve in certificates.
fn new_key() -> io::Result<KeyPair> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(io::Error::other)
}

/// When an authority expires, if it has our name and this key.
fn own_expiry(pem: &str, key: &KeyPair) -> Option<Duration> {
    let certificate = parse(pem)?;
    let fields = certificate.tbs_certificate();
    let is_own = fields.subject().to_string() == format!("CN={AUTHORITY_NAME}")
        && fields.subject_public_key_info().subject_public_key.raw_bytes() == key.public_key_raw();
    is_own.then(|| fields.validity().not_after.to_unix_duration())
}

/// This command writes one certificate per file, so a chain is somebody else's work.
fn parse(text: &str) -> Option<x509_cert::Certificate> {
    let [only] = pem::parse_many(text).ok()?.try_into().ok()?;
    x509_cert::Certificate::from_der(only.contents()).ok()
}

fn parameters(
    name: &str,
    hosts: &[String],
    now: Duration,
    days: u32,
) -> io::Result<CertificateParams> {
    let mut parameters = CertificateParams::new(hosts).map_err(io::Error::other)?;
    parameters.distinguished_name = DistinguishedName::new();
    parameters.distinguished_name.push(DnType::CommonName, name);
    let now = date_time_ymd(1970, 1, 1) + now;
    // The clocks of other machines may be behind.
    (parameters.not_before, parameters.not_after) = (now - DAY, now + days * DAY);
    Ok(parameters)
}

fn write(directory: &Path, name: &str, certificate: &str, key: &KeyPair) -> io::Result<()> {
    // The certificate shows that both are ours, so it goes first.
    for (extension, text, mode) in
        [("crt", certificate, 0o644), ("key", &*key.serialize_pem(), 0o600)]
    {
        let path = directory.join(format!("{name}.{extension}"));
        // A node that runs as another user must still be able to read a renewed key.
        let owner = path.metadata().ok().as_ref().and_then(files::Owner::of);
        files::replace(&path, text, mode, owner)?;
    }
    // A closed output must not leave the remaining certificates unissued.
    let _printed = writeln!(io::stdout(), "{0}.key\n{0}.crt", directory.join(name).display());
    Ok(())
}

fn parse_server(text: &str) -> Result<Subject, String> {
    let (name, hosts) = text.split_once('=').ok_or("it must be NAME=HOST, such as a=10.0.0.1")?;
    let is_host =
        |host: &str| host.parse::<IpAddr>().is_ok() || is_dns_name(host.trim_prefix("*."));
    if let Some(host) = hosts.split(',').find(|host| !is_host(host)) {
        return Err(format!("{host:?} is neither a host name nor an address without a port"));
    }
    Ok(Subject { hosts: hosts.split(',').map(str::to_owned).collect(), ..parse_client(name)? })
}

fn parse_client(name: &str) -> Result<Subject, String> {
    if !is_word(name) || name.len() > 64 || name.eq_ignore_ascii_case("ca") {
        return Err(
            "a name has up to 64 letters, digits, dots and dashes, and is not ca".to_owned()
        );
    }
    Ok(Subject { name: name.to_owned(), hosts: Vec::new() })
}

/// The last label is never a number, so a mistyped address is not taken for a name.
fn is_dns_name(text: &str) -> bool {
    let last = text.trim_end_matches('.').rsplit('.').next().unwrap_or_default();
    is_word(text) && !text.contains("..") && !last.bytes().all(|it| it.is_ascii_digit())
}

fn is_word(text: &str) -> bool {
    text.starts_with(|it: char| it.is_ascii_alphanumeric())
        && text.chars().all(|it| it.is_ascii_alphanumeric() || ".-_".contains(it))
}

const AUTHORITY_NAME: &str = "coracle authority";
const AUTHORITY_DAYS: u32 = 7305;
const DAY: Duration = Duration::from_secs(24 * 3600);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_a_file_name_and_a_host_has_no_port() {
        assert_eq!(parse_server("a=10.0.0.1,::1,*.example.org").unwrap().hosts.len(), 3);
        for bad in ["a", "a=", "=b", "a=b,", "a=b:2379", "a=https://b", "ca=b", "../a=b"] {
            assert!(parse_server(bad).is_err(), "{bad}");
        }
        assert!(parse_server("a=1a,3.example.org.,db-1").is_ok());
        for bad in ["a=10.0.0.300", "a=10.0.0", "a=010.0.0.1", "a=10.0.0.1.", "a=*.1", "a=b..c"] {
            assert!(parse_server(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn an_authority_issues_nothing_that_outlives_it() {
        let folder = tempfile::tempdir().unwrap();
        let load = |today: u32| authority(folder.path(), today * DAY, 5).map(drop);
        load(10).unwrap();
        load(AUTHORITY_DAYS + 5).unwrap();
        assert!(load(AUTHORITY_DAYS + 6).unwrap_err().to_string().contains("would expire first"));
    }
}
