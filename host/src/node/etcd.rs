//! Serves etcd's API beside a node.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use clap::Args;
use coracle::Timing;
use coracle_etcd::Options;
use coracle_http::Settings;
use coracle_server::internal::{Roster, StepsInternals, duration};
use coracle_store::Store;
use log::warn;

use super::NodeArguments;
use super::late::Listener;
use crate::node::http::{LISTENERS, register_for_shutdown};
use crate::os;

/// The address of etcd's API.
#[derive(Args, Clone)]
pub struct EtcdArguments {
    /// Serve etcd's v3 API, over gRPC and JSON, at this address
    ///
    /// It uses the tokens and the certificate of --http: a token is the password of any user. It
    /// raises the cluster to level 3, so upgrade all members first.
    #[arg(long, value_name = "HOST:PORT", group = LISTENERS, value_parser = parse_address)]
    etcd: Option<String>,
    /// The URL that clients find in etcd's member list [default: from --etcd, or the node's address]
    #[arg(long, value_name = "URL", requires = "etcd", value_parser = parse_url)]
    etcd_url: Option<String>,
    /// Interval of progress notifications, for watches that ask for them [default: 1m]
    #[arg(long, value_name = "DURATION", requires = "etcd", value_parser = parse_interval)]
    etcd_progress: Option<Duration>,
    /// Take values of up to 1.5MiB, and raise the cluster to level 4 at once. Use it on all servers
    ///
    /// Without it, the first key above 512 bytes or value above 1MiB raises the level, and a request
    /// must fit --command-bytes.
    #[arg(long, requires = "etcd")]
    etcd_large: bool,
}

impl EtcdArguments {
    /// The size of commands that these options need.
    pub const fn command_bytes(&self) -> usize {
        if self.etcd_large { coracle_etcd::COMMAND_BYTES } else { 0 }
    }

    /// The value of `--etcd`.
    pub fn address(&self) -> Option<&str> {
        self.etcd.as_deref()
    }
}

/// Starts the API if `--etcd` was given. It runs until it is dropped.
///
/// # Errors
/// As for `--http`, and if the address at which clients reach this node is unknown.
pub fn start(
    arguments: &NodeArguments,
    steps: &os::Steps<Store>,
    roster: &Roster,
    timing: Timing,
) -> io::Result<Listener> {
    let (etcd, http) = (arguments.etcd.clone(), arguments.http.clone());
    let (member, staleness) = (steps.handle(), steps.staleness().clone());
    let listen = roster.listen;
    let node = arguments.advertised(roster)?.or_else(|| unless_wildcard(listen));
    Listener::start("--etcd", arguments.is_service(), move || {
        let Some(address) = &etcd.etcd else { return Ok(None) };
        let settings = http.settings("--etcd", address, Some(staleness.clone()))?;
        let url =
            etcd.etcd_url.clone().map_or_else(|| url(address, &settings, node.as_deref()), Ok)?;
        if etcd.etcd_url.is_none()
            && settings.listen.ip().is_loopback()
            && !listen.ip().is_loopback()
        {
            warn!("etcd's member list names {url}, which clients on other machines cannot reach");
        }
        let mut options = Options::new(url, Duration::from_micros(timing.election_max.0));
        options.progress_interval = etcd.etcd_progress.unwrap_or(options.progress_interval);
        options.raises_level = etcd.etcd_large;
        let gateway = coracle_etcd::start(&settings, member.clone(), options).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot serve etcd's API: {error}"))
        })?;
        Ok(Some(register_for_shutdown(gateway)))
    })
}

/// The URL of the API at `address`. For a wildcard, it has the host of the `node`.
fn url(address: &str, settings: &Settings, node: Option<&str>) -> io::Result<String> {
    let named = if unless_wildcard(settings.listen).is_some() { Some(address) } else { node };
    let named = named.ok_or_else(|| {
        let why = "clients need this node's address: add --etcd-url URL";
        io::Error::other(format!("--etcd {address}: {why}"))
    })?;
    let host = named.trim().rsplit_once(':').map_or(named, |(host, _)| host);
    let scheme = if settings.certificate.is_some() { "https" } else { "http" };
    Ok(format!("{scheme}://{host}:{}", settings.listen.port()))
}

/// Requires a port, since other addresses default to that of the nodes.
fn parse_address(text: &str) -> Result<String, &'static str> {
    let port = text.trim().rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
    let is_valid = port.is_some_and(|port| port > 0) && !text.contains(['/', ',']);
    is_valid
        .then(|| text.to_owned())
        .ok_or("it must be HOST:PORT without a scheme, such as 10.0.0.1:2379")
}

fn parse_interval(text: &str) -> Result<Duration, &'static str> {
    let range = Duration::from_millis(100)..=Duration::from_secs(24 * 3600);
    duration::parse_seconds(text)
        .ok()
        .filter(|it| range.contains(it))
        .ok_or("it must be a duration from 100ms to 24h, such as 5s")
}

fn unless_wildcard(address: SocketAddr) -> Option<String> {
    (!address.ip().is_unspecified()).then(|| address.to_string())
}

fn parse_url(text: &str) -> Result<String, &'static str> {
    let url = text.trim_end_matches('/');
    let rest = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"));
    let is_valid = rest.is_some_and(|it| it.contains(':') && !it.contains(['/', ',', ' ']));
    is_valid.then(|| url.to_owned()).ok_or("it must be one URL, such as http://db1:2379")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interval_is_a_duration_within_bounds() {
        let usual = [("5", 5000), ("0.5", 500), ("0.123h", 442_800), ("1m30s", 90_000)];
        for (text, milliseconds) in usual {
            assert_eq!(parse_interval(text), Ok(Duration::from_millis(milliseconds)), "{text}");
        }
        for text in ["", "soon", "99ms", "0", "25h", "1w"] {
            assert!(parse_interval(text).is_err(), "{text}");
        }
    }

    #[test]
    fn an_address_has_a_port_and_no_scheme() {
        for good in ["db1:2379", "[::1]:2379", ":2379"] {
            assert_eq!(parse_address(good).as_deref(), Ok(good));
        }
        for bad in ["db1", "[::1]", "db1:0", "http://db1:2379", "db1:2379,db2:2379"] {
            assert!(parse_address(bad).is_err(), "{bad}");
        }
    }
}
