//! Other threads write slow snapshots while the members keep working.

use std::path::Path;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use coracle::{BadSnapshot, Full, Sink, Source, StateMachine};
use coracle_server::snapshot::Later;
use coracle_server::{Handle, Server};
use coracle_udp::waiting::until;
use serde::{Deserialize, Serialize};

use super::{member, ports};

/// All numbers that were ever added. Their snapshots wait until the gate is open.
struct Numbers(Vec<u64>, Arc<Gate>);

#[derive(Default)]
struct Gate {
    /// Whether it is open, and how many snapshots have come to it.
    state: Mutex<(bool, usize)>,
    changed: Condvar,
}

#[derive(Serialize, Deserialize)]
struct Add<'a> {
    number: u64,
    /// Fills the log.
    text: &'a str,
}

impl Gate {
    fn pass(&self) {
        let mut state = self.state.lock().unwrap();
        state.1 += 1;
        self.changed.notify_all();
        drop(self.changed.wait_while(state, |(is_open, _)| !*is_open).unwrap());
    }

    fn open(&self) {
        self.state.lock().unwrap().0 = true;
        self.changed.notify_all();
    }

    fn count(&self) -> usize {
        self.state.lock().unwrap().1
    }
}

impl StateMachine for Numbers {
    type Command<'a> = Add<'a>;
    type Response = usize;
    type Query = ();
    type Answer<'a> = &'a [u64];

    fn apply(&mut self, add: Add<'_>) -> usize {
        self.0.push(add.number);
        self.0.len()
    }

    fn query(&self, (): &()) -> &[u64] {
        &self.0
    }

    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        sink.write(&(self.0.len() as u64).to_le_bytes())?;
        let (numbers, gate) = (self.0.clone(), Arc::clone(&self.1));
        let rest = Later::new(move |sink| {
            gate.pass();
            numbers.iter().try_for_each(|number| sink.write(&number.to_le_bytes()))
        });
        if sink.defer(&rest) { Ok(()) } else { rest.write_to(sink) }
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        let mut word = || {
            let mut bytes = [0; 8];
            source.read(&mut bytes).map(|()| u64::from_le_bytes(bytes))
        };
        let length = word()?;
        self.0 = (0..length).map(|_| word()).collect::<Result<_, _>>()?;
        Ok(())
    }
}

/// A member with a log that is soon full.
fn start(ports: &[u16], place: usize, gate: &Arc<Gate>, folder: Option<&Path>) -> Handle<Numbers> {
    let server = member(Numbers(Vec::new(), Arc::clone(gate)), ports, place).log(1 << 16, 1 << 10);
    let stored = |server: Server<_>, folder: &Path| server.data_dir(folder.join(place.to_string()));
    let server = match folder {
        Some(folder) => stored(server, folder),
        None => server,
    };
    server.election(Duration::from_millis(1500)..=Duration::from_secs(2)).start().unwrap()
}

/// Two members keep working while the test stalls their snapshots. The third eventually receives a
/// snapshot, and all commands before and after it.
fn members_go_on(folder: Option<&Path>) {
    let (ports, gate) = (ports::<3>(), Arc::new(Gate::default()));
    let mut members: Vec<_> = (0..3).map(|place| start(&ports, place, &gate, folder)).collect();
    let text = "x".repeat(500);
    let mut added = Vec::new();
    let mut add = |member: &Handle<Numbers>| {
        let number = added.len() as u64;
        assert_eq!(member.command(&Add { number, text: &text }).unwrap(), added.len() + 1);
        added.push(number);
    };
    add(&members[0]);
    members[2].kill();
    members[2].wait().unwrap();
    let known = members[0].status().unwrap().last.index;
    while gate.count() < 2 {
        add(&members[0]);
    }
    let term = members[0].view().unwrap().term;
    let heartbeats = || [0, 1].map(|place| members[place].status().unwrap().counters.heartbeats);
    for _ in 0..10 {
        add(&members[1]);
        let before = heartbeats();
        until("the leader sends a heartbeat", || heartbeats() != before);
    }
    assert_eq!(members[0].view().unwrap().term, term, "no election was needed");
    gate.open();
    // The snapshots let both logs drop the third member's last entry.
    until("the logs are compacted", || {
        members[..2].iter().all(|member| member.status().unwrap().base.index > known)
    });
    members[2] = start(&ports, 2, &gate, folder);
    add(&members[2]);
    for member in &members {
        assert_eq!(member.read(|numbers| numbers.0.clone()).unwrap(), added);
    }
    let installed = members[2].status().unwrap().counters.snapshots_installed;
    assert!(installed > 0, "it did not find all in the log");
}

#[test]
fn members_that_store_nothing_go_on_while_their_snapshots_are_written() {
    members_go_on(None);
}

#[test]
fn members_with_a_directory_go_on_while_their_snapshots_are_written() {
    let folder = tempfile::tempdir().unwrap();
    members_go_on(Some(folder.path()));
    // The stored state is complete too.
    let gate = Arc::new(Gate::default());
    gate.open();
    let ports = ports::<3>();
    let members = [0, 1, 2].map(|place| start(&ports, place, &gate, Some(folder.path())));
    let numbers = members[1].read(|numbers| numbers.0.clone()).unwrap();
    assert!(numbers.len() > 20 && numbers.iter().copied().eq(0..numbers.len() as u64));
}
