//! A version whose initial state differs from that of the version before.

use coracle_server::service::Replica;

use super::*;

#[derive(Clone, Serialize, Deserialize)]
struct Seats<const CAPACITY: usize> {
    capacity: usize,
    guests: Vec<u32>,
}

impl<const CAPACITY: usize> Default for Seats<CAPACITY> {
    fn default() -> Self {
        Self { capacity: CAPACITY, guests: Vec::new() }
    }
}

impl<const CAPACITY: usize> Service for Seats<CAPACITY> {
    const NAME: &str = "seats";
    type Command = u32;
    type Response = bool;

    fn apply(&mut self, guest: u32) -> bool {
        let fits = self.guests.len() < self.capacity;
        self.guests.extend(fits.then_some(guest));
        fits
    }
}

fn guests<const CAPACITY: usize>(node: &ServiceHandle<Seats<CAPACITY>>) -> usize {
    node.read(|seats| seats.guests.len()).wait().unwrap()
}

fn has_snapshot<S: Service>(node: &ServiceHandle<S>) -> bool {
    node.status().wait().unwrap().base.index.0 > 0
}

#[test]
fn a_new_cluster_keeps_its_initial_state_when_the_program_changes_it() {
    let (site, [port]) = (Site::new::<3>(), ports());
    let nodes = site.start::<Seats<10>, 3>();
    (0..8).for_each(|guest| assert_eq!(nodes[0].command(guest).wait(), Ok(true)));
    until("all have stored it", || nodes.iter().all(has_snapshot));
    nodes.into_iter().for_each(|node| _ = node.stop().unwrap());
    let nodes = site.start::<Seats<5>, 3>();
    assert_eq!(nodes.each_ref().map(guests), [8; 3]);

    let fourth = Server::service(Seats::<5>::default()).id(4).listen(loopback(port).to_string());
    let fourth = fourth.memory().join(site.list(), false).patience(PATIENCE).start().unwrap();
    assert_eq!(guests(&fourth), 8);
}

#[test]
fn an_older_cluster_takes_no_snapshot_by_itself() {
    let site = Site::new::<1>();
    // Without the builder of a service, a replica stores no initial state, like version 0.1.2.
    let older = Server::new(Replica::new(Seats::<10>::default())).name("seats");
    let older = site.place(older, 1).start().unwrap();
    let remote = Remote::<Seats<10>>::with_session(site.session()).unwrap();
    (0..8).for_each(|guest| assert_eq!(remote.command(guest).wait(), Ok(true)));
    older.stop().unwrap();

    let [mistaken] = site.start::<Seats<5>, 1>();
    assert_eq!(guests(&mistaken), 5);
    thread::sleep(Duration::from_millis(500));
    assert!(!has_snapshot(&mistaken));
    mistaken.stop().unwrap();

    let [corrected] = site.start::<Seats<10>, 1>();
    assert_eq!(guests(&corrected), 8);
    corrected.compact().wait().unwrap();
    corrected.stop().unwrap();
    assert_eq!(guests(&site.start::<Seats<5>, 1>()[0]), 8);
}
