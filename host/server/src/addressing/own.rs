//! Determines the address at which the other members reach this one.

use std::io;
use std::net::{IpAddr, SocketAddr};

use coracle::NodeId;
use log::warn;

use super::reached_from;
use crate::environment::Network;

/// This member's configured addresses. Whether they are reachable depends on where the others are.
#[derive(Clone, Debug)]
pub struct Own {
    id: NodeId,
    listen: SocketAddr,
    /// The name to advertise, and its address.
    advertised: Option<(String, SocketAddr)>,
    /// Whether the warning that it is unreachable has been logged.
    has_warned: bool,
}

impl Own {
    /// Resolves the advertised address of a member that listens at `listen`.
    ///
    /// # Errors
    /// If it does not resolve.
    pub fn new(
        id: NodeId,
        listen: SocketAddr,
        advertised: Option<&str>,
        network: &dyn Network,
    ) -> io::Result<Self> {
        let find = |name: &str| {
            let found = reached_from(name, &network.resolve_own(name)?, listen)?;
            Ok::<_, io::Error>((name.to_owned(), found))
        };
        let advertised = advertised.map(find).transpose()?;
        Ok(Self { id, listen, advertised, has_warned: false })
    }

    /// The address at which `others` reach this member, if it is known. A loopback address counts
    /// only while all of them are local and none is `missing`.
    pub fn toward(
        &mut self,
        others: impl Iterator<Item = SocketAddr> + Clone,
        missing: bool,
        network: &dyn Network,
    ) -> Option<SocketAddr> {
        let configured = self.advertised.as_ref().map(|(_, address)| *address);
        let configured =
            configured.or_else(|| (!self.listen.ip().is_unspecified()).then_some(self.listen));
        if let Some(configured) = configured.filter(|configured| !configured.ip().is_loopback()) {
            return Some(configured);
        }
        let is_elsewhere = |ip: IpAddr| !ip.is_loopback() && !network.has_address(ip);
        let near = configured.filter(|_| !others.clone().any(|other| is_elsewhere(other.ip())));
        let found = near.or_else(|| self.find(configured, others.clone(), network));
        if let Some(configured) = configured.filter(|_| near.is_none()) {
            self.warn(configured, found);
        }
        let is_alone = others.clone().next().is_none();
        // Members that resolve or join later may be on other machines.
        let may_mislead = match near {
            // Other machines resolve this machine's name to another address.
            Some(near) if near.ip() == OWN_NAME => missing || is_alone && self.advertised.is_some(),
            Some(_) => missing && is_alone,
            None => missing,
        };
        found.filter(|found| !may_mislead || !found.ip().is_loopback())
    }

    /// The address at which the others reach this member, ignoring the advertised one.
    fn find(
        &self,
        configured: Option<SocketAddr>,
        others: impl Iterator<Item = SocketAddr> + Clone,
        network: &dyn Network,
    ) -> Option<SocketAddr> {
        if !self.listen.ip().is_unspecified() {
            return Some(self.listen).filter(|own| !own.ip().is_loopback());
        }
        let port = configured.unwrap_or(self.listen).port();
        let is_remote = |other: &SocketAddr| !other.ip().is_loopback();
        let has_remote = others.clone().any(|other| is_remote(&other));
        let mut asked = others.filter(|other| !has_remote || is_remote(other));
        asked.find_map(|other| Some(SocketAddr::new(network.route(self.listen.ip(), other)?, port)))
    }

    /// Warns once that other machines cannot reach the configured address.
    fn warn(&mut self, configured: SocketAddr, found: Option<SocketAddr>) {
        let Self { id, listen, has_warned, .. } = self;
        // The network may not be up yet.
        let is_permanent = found.is_some() || !listen.ip().is_unspecified();
        if !is_permanent || std::mem::replace(has_warned, true) {
            return;
        }
        let why = "other machines cannot reach: /etc/hosts may give that address to this machine's own name";
        match found {
            Some(found) => warn!(
                "node {id} is to advertise {configured}, which {why}; it advertises {found} instead"
            ),
            None => warn!(
                "node {id} listens on {listen}, which {why}; listen on 0.0.0.0:{}, or on another address",
                listen.port()
            ),
        }
    }

    /// Whether a listed address is still valid, because this machine still has it.
    pub fn is_still_valid(&self, stated: SocketAddr, network: &dyn Network) -> bool {
        self.needs_discovery()
            && stated.port() == self.listen.port()
            && !stated.ip().is_loopback()
            && network.has_address(stated.ip())
    }

    /// Whether the member listens on the loopback interface only.
    pub const fn is_on_loopback(&self) -> bool {
        self.listen.ip().is_loopback()
    }

    /// Whether this member has to discover its address.
    pub const fn needs_discovery(&self) -> bool {
        self.advertised.is_none() && self.listen.ip().is_unspecified()
    }

    /// The advertised name and its current address, unless the name is numeric.
    pub fn name(&self) -> Option<(&str, SocketAddr)> {
        let (name, address) = self.advertised.as_ref()?;
        name.parse::<SocketAddr>().is_err().then_some((name, *address))
    }

    /// Records the address of the member's new socket.
    pub const fn on_rebound(&mut self, listen: SocketAddr) {
        self.listen = listen;
    }

    /// Records a new address for the advertised name.
    pub fn rename(&mut self, found: SocketAddr) {
        if let Some((_, address)) = &mut self.advertised {
            *address = found;
        }
    }
}

/// The address that Debian's `/etc/hosts` gives to the machine's own name.
pub const OWN_NAME: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(127, 0, 1, 1));

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shell::network::SystemNetwork;

    /// An address of another machine. Wine 8 lets a UDP socket bind any IPv4 address.
    const ELSEWHERE: &str = if cfg!(windows) { "[2001:db8::1]:7" } else { "192.0.2.1:7" };

    fn own(listen: &str, advertised: Option<&str>) -> Own {
        Own::new(NodeId(1), listen.parse().unwrap(), advertised, &SystemNetwork).unwrap()
    }

    fn found(own: &mut Own, others: &[&str], missing: bool) -> Option<String> {
        let others: Vec<SocketAddr> = others.iter().map(|other| other.parse().unwrap()).collect();
        own.toward(others.iter().copied(), missing, &SystemNetwork).map(|it| it.to_string())
    }

    #[test]
    fn an_address_that_reaches_a_member_is_found_without_being_told() {
        let near = |listen| found(&mut own(listen, None), &["127.0.0.1:2"], false);
        assert_eq!(near("127.0.0.9:7").as_deref(), Some("127.0.0.9:7"));
        assert_eq!(near("0.0.0.0:7").as_deref(), Some("127.0.0.1:7"));
        let over_ipv6 = found(&mut own("[::]:7", None), &["[::1]:2"], false);
        assert_eq!(over_ipv6.as_deref(), Some("[::1]:7"));
        assert_eq!(found(&mut own("0.0.0.0:7", None), &[], false), None, "no other is known");
        let missing = |listen| found(&mut own(listen, None), &["127.0.0.1:2"], true);
        assert_eq!(missing("127.0.0.1:7").as_deref(), Some("127.0.0.1:7"), "it has no other");
        assert_eq!(missing("0.0.0.0:7"), None, "another one may be elsewhere");
    }

    #[test]
    fn an_address_of_this_machine_alone_is_never_given_to_other_machines() {
        let far = ["127.0.0.1:2", ELSEWHERE];
        for advertised in [None, Some("127.0.1.1:7")] {
            let mut own = own("127.0.1.1:7", advertised);
            assert_eq!(found(&mut own, &far, false), None);
            assert!(own.has_warned);
            let near = found(&mut own, &far[..1], false);
            assert_eq!(near.as_deref(), Some("127.0.1.1:7"), "all are on this machine");
            assert_eq!(found(&mut own, &far[..1], true), None, "another one is not known yet");
        }
        let mut own = own("0.0.0.0:7", Some("127.0.1.1:8"));
        assert_eq!(found(&mut own, &[], false), None, "others may join");
        assert_eq!(found(&mut own, &far[..1], false).as_deref(), Some("127.0.1.1:8"));
    }

    #[test]
    fn an_address_that_was_stated_stays_while_it_belongs_to_this_machine() {
        let is_still_valid = |listen, stated: &str| {
            own(listen, None).is_still_valid(stated.parse().unwrap(), &SystemNetwork)
        };
        assert!(!is_still_valid("0.0.0.0:7", ELSEWHERE), "it is gone");
        assert!(!is_still_valid("0.0.0.0:7", "127.0.0.1:7"), "it may be meant for others");
        assert!(!is_still_valid("127.0.0.1:7", "127.0.0.2:7"), "it was told another one");
    }
}
