//! Encodes the model's datagrams according to `WIRE.md`, independently of the core.

use std::collections::HashSet;

use chacha20::{R20, hchacha};
use chacha20poly1305::XChaCha20Poly1305;
use chacha20poly1305::aead::{AeadInOut, KeyInit};
use coracle::internal::message::{Message, Request, Want};
use coracle::internal::wire::{self, ClientRoute, Header, Route};
use coracle::{Admin, Checksum, ClientId, ClusterId, Epoch, Key};
use coracle_model::datagram::{self, Body, Datagram, Head, Salt, Scope, Text, is_node};

/// The secrets behind the model's keys.
pub struct Wire {
    secrets: Vec<Secret>,
}

struct Secret {
    member: Key,
    /// The sealing key for each scope.
    sealing: [[u8; 32]; 3],
}

impl Wire {
    pub fn new() -> Self {
        let mut names = HashSet::new();
        let keys = (1..=u8::MAX).map(|byte| Key::Member([byte; 32]));
        let keys = keys.filter(|key| names.insert(key.name())).take(GENERATIONS);
        Self { secrets: keys.map(Secret::new).collect() }
    }

    /// The key that a process with this scope has in its file.
    pub fn key(&self, key: datagram::Key, scope: Scope) -> Key {
        self.secret(key).map_or(Key::Plain, |secret| secret.key(scope))
    }

    fn secret(&self, key: datagram::Key) -> Option<&Secret> {
        self.secrets.get(usize::from(key.0).checked_sub(1)?)
    }

    pub fn bytes(&self, datagram: &Datagram) -> Vec<u8> {
        let (head, mark) = match datagram {
            Datagram::Plain(said) => return text(*said),
            Datagram::Enveloped(head, mark) => (head, mark),
        };
        let secret = self.secret(mark.head.key).expect("a generation that exists");
        let mut text = match mark.head.body {
            Body::Sealed(said) => text(said),
            Body::Greeting | Body::Challenge { .. } | Body::Proof { .. } => Vec::new(),
        };
        let receiver = mark.receiver.map_or([0; 16], salt);
        let mut nonce = [0; 24];
        nonce[..16].copy_from_slice(&salt(mark.head.salt));
        nonce[16..22].copy_from_slice(&number(mark.head.count));
        let cipher = XChaCha20Poly1305::new(&secret.sealing[scope(mark.head.scope)].into());
        let context = [secret.clear(&mark.head), receiver.to_vec()].concat();
        let seal = cipher.encrypt_inout_detached(&nonce.into(), &context, (&mut *text).into());
        // The mark covers the original head, not the adversary's changes.
        [secret.clear(head), text, seal.expect("a short text").to_vec()].concat()
    }
}

impl Secret {
    fn new(member: Key) -> Self {
        let mut secret = Self { member, sealing: [[0; 32]; 3] };
        secret.sealing = [Scope::Member, Scope::Operator, Scope::Client].map(|scope| {
            let (Key::Member(bytes) | Key::Operator(bytes) | Key::Client(bytes)) =
                secret.key(scope)
            else {
                panic!("a secret of a scope")
            };
            hchacha::<R20>(&bytes.into(), &(*b"coracle datagram").into()).into()
        });
        secret
    }

    fn key(&self, scope: Scope) -> Key {
        let key = match scope {
            Scope::Member => Some(self.member),
            Scope::Operator => self.member.operator(),
            Scope::Client => self.member.client(),
        };
        key.expect("a member's key makes the others")
    }

    /// The cleartext that precedes the text or the mark.
    fn clear(&self, head: &Head) -> Vec<u8> {
        let (kind, sender, echo) = match head.body {
            Body::Sealed(_) => (2, 0, 0),
            Body::Greeting => (3, 0, 0),
            Body::Challenge { sender, echo } => (4, id(sender), echo),
            Body::Proof { sender, echo } => (5, id(sender), echo),
        };
        let name = self.member.name() + 64 * u8::try_from(scope(head.scope)).expect("three scopes");
        let front = [&[kind, name][..], &number(head.count), &salt(head.salt)].concat();
        match head.body {
            Body::Sealed(_) => front[..16].to_vec(),
            Body::Greeting | Body::Challenge { .. } | Body::Proof { .. } => {
                [&front[..], &sender.to_le_bytes(), &number(echo)].concat()
            }
        }
    }
}

/// The node id at an address; zero for clients.
pub fn id(address: datagram::Address) -> u32 {
    if is_node(address) { u32::from(address) + 1 } else { 0 }
}

pub fn salt(salt: Salt) -> [u8; 16] {
    let salt = u128::from(salt.0);
    (salt << 64 | salt).to_le_bytes()
}

/// The core inspects a text only to see whether it is a request, and of which kind.
pub fn text(text: Text) -> Vec<u8> {
    let (number, want) = match text {
        Text::Word => return vec![1, 0, 0, 0],
        Text::Answer(number) => return [[1, 0, 0, 1], number.to_le_bytes()].concat(),
        Text::Request(number) => (number, Want::Query { query: &[7] }),
        Text::Wish => (1, Want::Admin(Admin::Transfer(None))),
    };
    let route = ClientRoute { cluster: ClusterId(1), epoch: Epoch(0), client: ClientId(9) };
    let header = Header { number: number.into(), route: Route::Client(route) };
    let mut buffer = [0; 200];
    let message = Message::Request(Request { want, padding: &[] });
    let length = wire::encode(&header, &message, &Checksum, &mut buffer).expect("it is short");
    buffer[..length].to_vec()
}

const fn scope(scope: Scope) -> usize {
    match scope {
        Scope::Member => 0,
        Scope::Operator => 1,
        Scope::Client => 2,
    }
}

fn number(number: u64) -> [u8; 6] {
    let [a, b, c, d, e, f, 0, 0] = number.to_le_bytes() else { panic!("a count has 48 bits") };
    [a, b, c, d, e, f]
}

/// An upper bound on the key changes in a walk.
const GENERATIONS: usize = 40;
