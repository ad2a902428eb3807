use coracle::internal::ClientInternals;
use coracle::internal::wire::MAX_NUMBER;
use coracle::{ClientDropped, ClientEvent, ClientId, ClusterId, EntryId, Epoch, Ticket, Ticks};

use super::flight::{Flight, Path};
use super::*;
use crate::addressing::{loopback, server};
use crate::platform::client;

const ROUTE: ClientRoute =
    ClientRoute { cluster: ClusterId(1), epoch: Epoch(2), client: ClientId(3) };

#[test]
fn the_largest_part_and_piece_fit_a_full_request() {
    let (bytes, mut buffer) = ([7; PART_BYTES], [0; 2000]);
    let (serial, index) = (u32::MAX, u32::MAX);
    let header = Header { number: MAX_NUMBER, route: Route::Client(ROUTE) };
    let part = Step::Part { serial, index }.write(&header, &bytes, &mut buffer).unwrap();
    assert_eq!(part.len(), FULL_BYTES);
    let Ok((_, Message::Request(request))) = wire::decode(part, &FastChecksum) else { panic!() };
    let Extension::Step(step, rest) = Extension::read(&request) else { panic!() };
    assert_eq!((step, &rest[..PART_BYTES]), (Step::Part { serial, index }, &bytes[..]));

    let echo = Echo { route: ROUTE, number: MAX_NUMBER, from: NodeId(u32::MAX) };
    let report = TransferReply::Piece { serial, index, bytes: u32::MAX };
    let piece = report.write(echo, &bytes, &mut buffer).unwrap();
    assert!(piece.len() <= FULL_BYTES, "{}", piece.len());
    assert_eq!(TransferReply::read(&Echo::read(piece).unwrap().1), Some((report, &bytes[..])));
}

#[test]
fn only_lost_items_are_sent_again_and_the_next_transfer_starts_at_full_speed() {
    let (path, first) = transfer_with_loss(Path::NEW);
    let (_, second) = transfer_with_loss(path);
    assert!(first <= 29 && second <= 22, "{first} and {second} round trips");
}

/// Sends 1,000 items and loses every tenth datagram. Returns the path, and the round trips.
fn transfer_with_loss(path: Path) -> (Path, usize) {
    let mut flight = Flight::new(1000, path, Ticks(100_000), Ticks(0));
    let (mut now, mut sent, mut lost, mut rounds) = (Ticks(0), 0, 0, 0);
    while !flight.is_complete() {
        let mut arrived = Vec::new();
        while let Some(item) = flight.poll(now) {
            sent += 1;
            if sent % 10 == 0 { lost += 1 } else { arrived.push(item) }
        }
        assert!(arrived.len() <= WINDOW);
        (now, rounds) = (now.plus(Ticks(100_000)), rounds + 1);
        flight.confirm(arrived, now);
    }
    assert_eq!(sent, 1000 + lost);
    (flight.path, rounds)
}

#[test]
fn a_silent_peer_gets_retries_until_the_flight_stalls() {
    let mut flight = Flight::new(1, Path::NEW, Ticks(1000), Ticks(0));
    assert_eq!((flight.poll(Ticks(0)), flight.poll(Ticks(0))), (Some(0), None));
    let retry = flight.deadline(Ticks(0));
    assert!(retry < flight.stalls_at());
    assert_eq!((flight.poll(Ticks(retry.0 - 1)), flight.poll(retry)), (None, Some(0)));
}

fn new_client() -> LongClient {
    LongClient::new(client(&[server(loopback(1))]).unwrap())
}

/// Takes a client's request, or its next copy, and returns the addressing of a reply.
fn request(client: &mut LongClient) -> Echo {
    client.tick(client.next_timeout().unwrap());
    let mut buffer = [0; 2000];
    let Some(ClientEvent::Send { datagram, .. }) = client.poll(&mut buffer) else { panic!() };
    let (header, _) = wire::decode(datagram, &FastChecksum).unwrap();
    let Route::Client(route) = header.route else { panic!() };
    Echo { route: ClientRoute { epoch: Epoch(2), ..route }, number: header.number, from: NodeId(1) }
}

fn reply(client: &mut LongClient, echo: Echo, answer: Answer<'_>) -> Result<(), ClientDropped> {
    client.receive(loopback(1), echo.write(answer, &mut [0; 2000]).unwrap())
}

/// A client that has cancelled its first command, and the ticket for it.
fn issuer() -> (LongClient, Vec<u8>) {
    let mut client = new_client();
    client.command([1]).unwrap();
    let open = request(&mut client);
    reply(&mut client, open, Answer::Opened(SessionId(5))).unwrap();
    request(&mut client);
    client.cancel();
    let ticket = client.ticket(None).unwrap();
    (client, ticket)
}

/// A forwarding member knows clients by their ids, and may send the reply to either.
#[test]
fn a_reply_to_the_resumer_of_a_ticket_does_not_end_the_next_command_of_its_issuer() {
    let applied = Answer::Applied { entry: EntryId::default(), response: &[] };
    let mut has_skipped = issuer().0;
    has_skipped.query(&[]).unwrap();
    has_skipped.cancel();
    for mut resumer in [new_client(), has_skipped] {
        let (mut issuer, ticket) = issuer();
        resumer.resume(&Ticket::decode(&ticket).unwrap()).unwrap();
        let resumed = [(); 20].map(|()| request(&mut resumer));
        issuer.command([2]).unwrap();
        let own = [(); 20].map(|()| request(&mut issuer));
        for echo in resumed {
            assert_eq!(reply(&mut issuer, echo, applied), Err(ClientDropped::Stale));
        }
        assert_eq!(issuer.command_id(), Some((SessionId(5), 2)), "it keeps its session");
        assert_eq!(reply(&mut resumer, own[0], applied), Err(ClientDropped::Stale));
        assert_eq!(reply(&mut resumer, resumed[0], applied), Ok(()));
        assert_eq!(reply(&mut issuer, own[0], applied), Ok(()));
    }
}
