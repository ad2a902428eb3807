use coracle::wire::MAX_NUMBER;
use coracle::{ClientId, ClusterId, Epoch, Ticks};

use super::flight::Flight;
use super::*;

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
    let report = Report::Piece { serial, index, bytes: u32::MAX };
    let piece = report.write(echo, &bytes, &mut buffer).unwrap();
    assert!(piece.len() <= FULL_BYTES, "{}", piece.len());
    assert_eq!(Report::read(&Echo::read(piece).unwrap().1), Some((report, &bytes[..])));
}

#[test]
fn only_lost_items_are_sent_again() {
    let mut flight = Flight::new(1000, WINDOW, Ticks(100_000), Ticks(0));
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
    assert!(rounds <= 22, "{rounds}");
}

#[test]
fn a_silent_peer_gets_retries_until_the_flight_stalls() {
    let mut flight = Flight::new(1, WINDOW, Ticks(1000), Ticks(0));
    assert_eq!((flight.poll(Ticks(0)), flight.poll(Ticks(0))), (Some(0), None));
    let retry = flight.deadline(Ticks(0));
    assert!(retry < flight.stalls_at());
    assert_eq!((flight.poll(Ticks(retry.0 - 1)), flight.poll(retry)), (None, Some(0)));
}
