//! Seals a member's outgoing datagrams, opens its incoming ones, and shows both to an observer.

use std::io;
use std::net::SocketAddr;

use chacha20::ChaCha8Rng;
use coracle::internal::wire::is_reply;
use coracle::{NodeId, Refused, SpareKeys, Ticks};
use rand_core::Rng;

use crate::datagram::Endpoint;
use crate::datagram::filter::Way;
use crate::datagram::seen::{Observer, Seen};
use crate::environment::Outbox;
use crate::guards::name::Name;
use crate::keys::sealing::{Addressee, ClientSealing, MemberSealing};
use crate::keys::strangers::{Strangers, is_of_member, is_sealed};
use crate::settings::Settings;

/// The layer between a member and its socket.
pub struct Port {
    envelopes: Option<Box<Envelopes>>,
    strangers: Strangers,
    observer: Option<Observer>,
    name: Option<Name>,
}

/// A member has two identities at one address. It inquires as an operator, because a handshake under
/// its id would displace the real member if this one was given that id by mistake.
struct Envelopes {
    member: MemberSealing,
    operator: ClientSealing,
}

impl Port {
    pub fn new(
        id: NodeId,
        settings: &Settings,
        observer: Option<Observer>,
        random: &mut ChaCha8Rng,
    ) -> io::Result<Self> {
        let mut salt = || {
            let mut salt = [0; 16];
            random.fill_bytes(&mut salt);
            salt
        };
        let beat = settings.timing.heartbeat;
        let envelopes = match &settings.keys {
            Some(keys) => Some(Box::new(Envelopes {
                member: MemberSealing::with_salt(keys, Some(id), beat, salt())?,
                operator: ClientSealing::with_salt(keys, None, beat, salt())?,
            })),
            None => None,
        };
        Ok(Self {
            envelopes,
            strangers: Strangers::default(),
            observer,
            name: settings.name().cloned(),
        })
    }

    /// The name of the key that seals, or zero.
    pub fn key_name(&self) -> u8 {
        self.envelopes.as_ref().map_or(0, |envelopes| envelopes.member.key_name())
    }

    pub const fn strangers(&self) -> &Strangers {
        &self.strangers
    }

    /// The other keys that open datagrams.
    pub fn spare_keys(&self) -> SpareKeys {
        self.envelopes.as_ref().map(|envelopes| envelopes.member.spare_keys()).unwrap_or_default()
    }

    /// Opens a datagram in place. Returns its content, unless it is refused or part of a handshake.
    pub fn open<'d>(
        &mut self,
        from: Endpoint,
        datagram: &'d mut [u8],
        now: Ticks,
        out: &mut dyn Outbox,
    ) -> Option<&'d [u8]> {
        let length = match &mut self.envelopes {
            Some(envelopes) => {
                envelopes.open(from, datagram, now, out).unwrap_or_else(|refused| {
                    if matches!(refused, Refused::OtherKey(_) | Refused::Forged)
                        && is_of_member(datagram)
                    {
                        self.strangers.on_member(from.remote, now);
                    }
                    self.strangers.on_refused(
                        from.remote,
                        refused,
                        envelopes.member.key_name(),
                        now,
                    );
                    None
                })?
            }
            None => {
                if is_sealed(datagram) {
                    self.strangers.on_sealed(from.remote, now);
                }
                datagram.len()
            }
        };
        let content = datagram.get_mut(..length)?;
        if let Some(toggled) = self.name.as_ref().and_then(|name| name.toggle(content)) {
            content.copy_from_slice(&toggled);
        }
        self.observe(Way::In, from.remote, content);
        Some(content)
    }

    /// Sends a datagram as a member. It waits for the handshake with its receiver, if there was none.
    pub fn send(&mut self, to: Addressee, datagram: &[u8], now: Ticks, out: &mut dyn Outbox) {
        self.observe(Way::Out, to.at.remote, datagram);
        let toggled = self.name.as_ref().and_then(|name| name.toggle(datagram));
        let datagram = toggled.as_deref().unwrap_or(datagram);
        match &mut self.envelopes {
            Some(it) => it.member.send(to, datagram, now, &mut |to, bytes| out.send(to, bytes)),
            None => out.send(to.at, datagram),
        }
    }

    /// Like [`send`](Self::send), but as an operator.
    pub fn inquire(&mut self, to: SocketAddr, datagram: &[u8], now: Ticks, out: &mut dyn Outbox) {
        self.observe(Way::Out, to, datagram);
        let to = Addressee { id: None, at: to.into() };
        match &mut self.envelopes {
            Some(it) => it.operator.send(to, datagram, now, &mut |to, bytes| out.send(to, bytes)),
            None => out.send(to.at, datagram),
        }
    }

    fn observe(&mut self, way: Way, other: SocketAddr, datagram: &[u8]) {
        if let Some(observer) = &mut self.observer {
            observer(&Seen { way, other, datagram });
        }
    }
}

impl Envelopes {
    /// A server seals each reply for the identity that it met last, so either may get any reply.
    #[inline(never)]
    fn open(
        &mut self,
        from: Endpoint,
        datagram: &mut [u8],
        now: Ticks,
        out: &mut dyn Outbox,
    ) -> Result<Option<usize>, Refused> {
        let transmit = &mut |to, bytes: &[u8]| out.send(to, bytes);
        match self.member.open(from, datagram, now, transmit) {
            Err(refused @ (Refused::Unknown | Refused::NotAllowed)) => {
                let opened = self.operator.open(from, datagram, now, transmit).or(Err(refused))?;
                Ok(opened.filter(|length| datagram.get(..*length).is_some_and(is_reply)))
            }
            opened => opened,
        }
    }
}
