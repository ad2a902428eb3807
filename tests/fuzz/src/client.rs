//! Feeds arbitrary replies to a client. It must accept one only while a request is pending, and
//! complete each operation once.

use coracle::internal::message::{Answer, Message, Reply};
use coracle::internal::wire::{self, Header, Route};
use coracle::{
    Checksum, Client, ClientEvent, ClientOptions, ClusterId, NodeId, RandomFn, Server, Ticks,
};

use crate::input::{Input, address, forge};

type Asking = Client<u8, Checksum, RandomFn<fn() -> u64>, 3, 128>;

/// Each byte selects an operation, a delay or a reply.
///
/// # Panics
/// If an operation completes that was not started, or an unrequested reply is accepted.
pub fn run(bytes: &[u8]) {
    let mut input = Input(bytes);
    let servers = [1, 2, 3].map(Server::new);
    let options = ClientOptions::new(ClusterId(7), Ticks(10));
    let client = Client::new(options, &servers, RandomFn((|| 4) as fn() -> u64), Checksum);
    let mut client: Asking = client.expect("the options are in order");
    let (mut is_busy, mut asked): (bool, Option<Vec<u8>>) = (false, None);
    while let Some(kind) = input.next() {
        match kind % 8 {
            0 => is_busy |= client.command(&[kind; 9]).is_ok(),
            1 => is_busy |= client.query(&[kind]).is_ok(),
            2 => is_busy |= client.status(None).is_ok(),
            3 => is_busy |= client.peers(Some(usize::from(kind) / 8), 0).is_ok(),
            4 => client.tick(Ticks(u64::from(input.byte()))),
            5 if kind > 200 => {
                client.cancel();
                is_busy = false;
            }
            _ => {
                let Some(address) = &asked else { continue };
                let answer = forge(address, address[1], 1, input.run());
                let is_taken = client.step(kind / 64, &answer).is_ok();
                assert!(is_busy || !is_taken, "an answer is taken that nobody waits for");
            }
        }
        let mut buffer = [0; 1200];
        for round in 0.. {
            assert!(round < 100, "a client finds no end of what is to be sent");
            match client.poll(&mut buffer) {
                None => break,
                Some(ClientEvent::Send { datagram, .. }) => {
                    assert!(is_busy, "a client asks for nothing");
                    asked = Some(answer_to(datagram));
                }
                Some(ClientEvent::Finished { .. }) => {
                    assert!(is_busy, "an operation ends twice");
                    is_busy = false;
                }
            }
        }
        assert_eq!(client.is_idle(), !is_busy);
    }
}

/// The header of a reply to this request.
fn answer_to(request: &[u8]) -> Vec<u8> {
    let (header, _) = wire::decode(request, &Checksum).expect("a client's request can be read");
    let Route::Client(route) = header.route else { panic!("a client speaks as a client") };
    let route = Route::Client(wire::ClientRoute { epoch: coracle::Epoch(5), ..route });
    let reply = Reply { from: NodeId(1), echo: header.number, answer: Answer::Busy };
    let mut buffer = [0; 100];
    let header = Header { number: 1, route };
    let length = wire::encode(&header, &Message::Reply(reply), &Checksum, &mut buffer);
    address(&buffer[..length.expect("a short answer fits")]).to_vec()
}
