//! A node with a key, both APIs, TLS and client certificates.

use std::net::SocketAddr;

use coracle_server::{Keyring, Session, servers_on};
use coracle_store::Client;
use coracle_store::internal::open_locks;

use super::accesses::Web;
use super::pki::{Issued, LATER};
use crate::kit::tls::Identity;
use crate::kit::{Folder, PATIENCE, Process, free_ports, key, loopback, until};

pub const TOKEN: &str = "permanent-0123456789";

pub struct Node {
    pub process: Process,
    pub udp: SocketAddr,
    pub http: SocketAddr,
    pub etcd: SocketAddr,
    pub key_file: String,
    /// It has issued the node's certificate, and is always trusted.
    pub authority: Issued,
    pub folder: Folder,
}

impl Node {
    /// Its tokens are in the file `tokens`, or else derived from the keys in the file `key`.
    pub fn start(has_token_file: bool) -> Self {
        let (folder, authority) =
            (Folder::new("credentials"), Issued::authority("root", None, LATER));
        let [udp, http, etcd] = free_ports().map(loopback);
        let (own, key_file) =
            (authority.client("node", LATER), folder.write("key", &key(&["new"])));
        folder.write("root", &authority.chain);
        let mut options = vec![
            ("--listen", udp.to_string()),
            ("--http", http.to_string()),
            ("--etcd", etcd.to_string()),
            ("--key-file", key_file.clone()),
            ("--http-cert", folder.write("node.crt", &own.chain)),
            ("--http-key", folder.write("node.key", &own.key.serialize_pem())),
            ("--http-client-ca", folder.write("authorities", &authority.chain)),
        ];
        let tokens = folder.write("tokens", TOKEN);
        options.extend(has_token_file.then_some(("--http-token-file", tokens)));
        let options = options.iter().flat_map(|(name, value)| [*name, value]);
        let words =
            ["node", "--no-console", "--log", "info", "--id", "1"].into_iter().chain(options);
        let process = Process::start(&words.collect::<Vec<_>>());
        let node = Self { process, udp, http, etcd, key_file, authority, folder };
        open_locks(&mut node.client(), std::time::SystemTime::now()).unwrap();
        let admin = node.admin();
        // Somebody else holds the locks that the accesses wait for.
        until("etcd's lock is taken", || {
            admin.status(etcd, "POST /v3/lease/grant", r#"{"TTL":600,"ID":7}"#);
            admin.status(etcd, "POST /v3/lock/lock", r#"{"name":"bA==","lease":7}"#) == Some(200)
        });
        node
    }

    /// A client with the node's own key.
    pub fn client(&self) -> Client {
        let keys = Keyring::new(&Keyring::open(&self.key_file).unwrap().keys()[..1]);
        let session = Session::sealed(&servers_on(&[self.udp.port()]), &keys);
        let mut client = Client::new(session.unwrap());
        client.session().limit(PATIENCE);
        client
    }

    /// A client with a certificate that stays valid.
    pub fn admin(&self) -> Web {
        self.with_certificate("admin", &self.authority.client("admin", LATER))
    }

    /// Replaces the other authorities in the node's file.
    pub fn trust(&self, others: &[&Issued]) {
        let all = others.iter().copied().chain([&self.authority]);
        self.folder.write("authorities", &all.map(|it| it.chain.as_str()).collect::<String>());
    }

    pub fn with_token(&self, token: &str) -> Web {
        let identity = Identity::new(&self.folder.join("root"), None);
        Web { identity, token: Some(token.trim().to_owned()) }
    }

    pub fn with_certificate(&self, name: &str, client: &Issued) -> Web {
        self.folder.write(&format!("{name}.crt"), &client.chain);
        self.folder.write(&format!("{name}.key"), &client.key.serialize_pem());
        let identity = Identity::new(&self.folder.join("root"), Some(&self.folder.join(name)));
        Web { identity, token: None }
    }
}
