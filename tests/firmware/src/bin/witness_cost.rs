//! Measures the small witness's instructions, stack and record writes, with two thin members in the
//! same image on a lossless network. `tests/firmware/figures` reads its output.
#![no_std]
#![no_main]

use coracle::{Array, Destination, Event, NodeId, RoleName, Ticks, WitnessEvent};
use coracle_firmware::count::Counter;
use coracle_firmware::semihosting::process::exit;
use coracle_firmware::stack::Painted;
use coracle_firmware::thin::{self, DATAGRAM, Log, Member, Third};
use heapless::{Deque, Vec};
use static_cell::{ConstStaticCell, StaticCell};

coracle_firmware::reporting!();

const SERVERS: [NodeId; 2] = [NodeId(1), NodeId(2)];

static LOGS: [ConstStaticCell<Log>; 2] = [const { ConstStaticCell::new(Array::zeroed()) }; 2];
static PLACES: [StaticCell<Member>; 2] = [const { StaticCell::new() }; 2];
static WITNESS: StaticCell<Third> = StaticCell::new();
/// Not on the stack, which is short.
static QUEUE: StaticCell<Queue> = StaticCell::new();

type Queue = Deque<Packet, 12>;

#[cortex_m_rt::entry]
fn main() -> ! {
    let peripherals = cortex_m::Peripherals::take().expect("nobody has taken them");
    let mut bench = Bench::new(Counter::new(peripherals.SYST));
    defmt::println!("ram.witness {=usize}", size_of::<Third>());
    let more = size_of::<Third<5>>() - size_of::<Third>();
    defmt::println!("price.witness {=usize}", more);
    bench.form();
    bench.report("formed", 1);
    for _beat in 0..100 {
        bench.pass(Ticks(50));
    }
    bench.report("idle", 100);
    for _command in 0..10 {
        bench.command();
    }
    bench.report("command", 10);
    // The other server fails: commands need the witness from now on.
    bench.is_down[1 - bench.leader] = true;
    bench.pass_slowly(Ticks(400));
    bench.report("failure", 1);
    for _command in 0..10 {
        bench.command();
    }
    bench.report("alone", 10);
    bench.is_down[1 - bench.leader] = false;
    bench.pass_slowly(Ticks(200));
    bench.report("return", 1);
    bench.is_down[bench.leader] = true;
    bench.pass_slowly(Ticks(1000));
    bench.report("election", 1);
    defmt::println!("stack.witness {=usize}", bench.deepest);
    exit(0)
}

/// A function of its own, so that its stack is free again when it returns.
#[inline(never)]
fn set_up(
    log: &'static mut Log,
    place: &'static StaticCell<Member>,
    id: NodeId,
    others: &[NodeId],
) -> Option<&'static mut Member> {
    thin::member(place, log, id, others)
}

struct Packet {
    /// The receiver's index. The witness comes after the servers.
    to: usize,
    bytes: Vec<u8, DATAGRAM>,
}

struct Bench {
    counter: Counter,
    servers: Vec<&'static mut Member, 2>,
    witness: &'static mut Third,
    is_down: [bool; 2],
    leader: usize,
    queue: &'static mut Queue,
    /// Of the witness, since the last report.
    instructions: u32,
    stores: u32,
    deepest: usize,
}

impl Bench {
    fn new(counter: Counter) -> Self {
        let mut servers = Vec::new();
        for (id, (log, place)) in SERVERS.into_iter().zip(LOGS.iter().zip(&PLACES)) {
            let others = [NodeId(3 - id.0), NodeId(3)];
            let member = set_up(log.take(), place, id, &others).expect("a sound set-up");
            assert!(servers.push(member).is_ok(), "there is room for all");
        }
        let witness = thin::witness(&WITNESS, None, NodeId(3), &SERVERS).expect("a sound set-up");
        let (queue, is_down) = (QUEUE.init_with(Deque::new), [false; 2]);
        let (leader, instructions, stores, deepest) = (0, 0, 0, 0);
        Self { counter, servers, witness, is_down, leader, queue, instructions, stores, deepest }
    }

    /// Waits until one leads and all have applied its first entry.
    fn form(&mut self) {
        self.pass_slowly(Ticks(2000));
        let is_formed = self.servers.iter().all(|server| server.raft().applied().0 > 0);
        assert!(is_formed, "blank nodes form an epoch");
    }

    /// The witness's work since the last call, divided by this count.
    fn report(&mut self, name: &str, count: u32) {
        defmt::println!("witness.{=str}.all {=u32}", name, self.instructions / count);
        defmt::println!("witness.{=str}.stores {=u32}", name, self.stores);
        (self.instructions, self.stores) = (0, 0);
    }

    fn command(&mut self) {
        let leader = &mut self.servers[self.leader];
        let before = leader.machine().0;
        assert!(leader.propose(&1).is_ok(), "a leader with room takes proposals");
        self.drive();
        assert!(
            self.servers[self.leader].machine().0 == before + 1,
            "the command has taken effect"
        );
    }

    fn pass_slowly(&mut self, span: Ticks) {
        for _span in 0..span.0 / 10 {
            self.pass(Ticks(10));
        }
        let leads = |place: &usize| {
            !self.is_down[*place] && self.servers[*place].raft().role() == RoleName::Leader
        };
        self.leader = (0..2).find(leads).expect("a server leads with its witness");
    }

    fn pass(&mut self, elapsed: Ticks) {
        for (server, is_down) in self.servers.iter_mut().zip(self.is_down) {
            if !is_down {
                server.tick(elapsed);
            }
        }
        self.call(|witness| witness.tick(elapsed));
        self.drive();
    }

    /// Delivers and polls until the members are idle.
    fn drive(&mut self) {
        (0..3).for_each(|place| self.poll(place));
        while let Some(Packet { to, bytes }) = self.queue.pop_front() {
            match to {
                2 => self.call(|witness| {
                    let _dropped = witness.step(0, &bytes);
                }),
                _ if self.is_down[to] => {}
                _ => {
                    let _dropped = self.servers[to].step(0, &bytes);
                }
            }
            self.poll(to);
        }
    }

    fn poll(&mut self, place: usize) {
        let mut buffer = [0; DATAGRAM];
        while let Some((to, length)) = match place {
            2 => self.poll_witness(&mut buffer),
            _ => self.poll_server(place, &mut buffer),
        } {
            let to = usize::try_from(to.0).expect("a small id") - 1;
            let bytes = Vec::from_slice(&buffer[..length]).expect("within its limit");
            self.queue.push_back(Packet { to, bytes }).ok().expect("few are under way");
        }
    }

    fn poll_server(&mut self, place: usize, buffer: &mut [u8]) -> Option<(NodeId, usize)> {
        if self.is_down[place] {
            return None;
        }
        while let Some(event) = self.servers[place].poll(buffer).expect("it is well") {
            if let Event::Send { to: Destination::Peer(to, _), datagram } = event {
                return Some((to, datagram.len()));
            }
        }
        None
    }

    fn poll_witness(&mut self, buffer: &mut [u8]) -> Option<(NodeId, usize)> {
        loop {
            let polled = self.call(|witness| match witness.poll(buffer) {
                Ok(Some(WitnessEvent::Store(_))) => {
                    witness.stored();
                    Some(None)
                }
                Ok(Some(WitnessEvent::Send { to: Destination::Peer(to, _), datagram })) => {
                    Some(Some((to, datagram.len())))
                }
                Ok(None) => None,
                Ok(Some(_)) | Err(_) => panic!("there are no clients here"),
            })?;
            match polled {
                None => self.stores += 1,
                sent => return sent,
            }
        }
    }

    /// Runs an operation on the witness, and measures its cost.
    fn call<T>(&mut self, act: impl FnOnce(&mut Third) -> T) -> T {
        let painted = Painted::new();
        let start = self.counter.start();
        let outcome = act(self.witness);
        self.instructions += self.counter.since(start);
        self.deepest = painted.used().max(self.deepest);
        outcome
    }
}
