//! The faults that a script can cause.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use coracle_devices::network::{Address, Bottleneck, LinkConditions, Partition};
use coracle_devices::queue::Micros;

use super::Sim;
use crate::clock::{any_rate, micros};
use crate::net::Chore;
use crate::net::FAIR;
use crate::program::id_of;
use coracle_devices::files::Fake;

impl Sim {
    /// Kills a member's process. Its machine reports the closed port.
    pub fn kill(&self, id: u32) {
        self.say(format_args!("node {id} is killed"));
        self.machine(id).kill();
    }

    /// Cuts a machine's power.
    pub fn crash(&self, id: u32) {
        self.say(format_args!("node {id} loses power"));
        self.machine(id).crash();
    }

    /// Crashes a running member, which starts again after `down`.
    pub fn reboot(&self, id: u32, down: Duration) {
        if self.runs(id) {
            self.crash(id);
            self.machine(id).start_after(down);
        }
    }

    /// Like [`reboot`](Self::reboot), but in the middle of the next write.
    pub fn reboot_in_write(&self, id: u32, down: Duration) {
        self.say(format_args!("node {id} will lose power in its next write"));
        self.machine(id).crashes_in_write = Some(down);
    }

    /// Stops a member's process for a while.
    pub fn pause(&self, id: u32, span: Duration) {
        self.say(format_args!("node {id} is paused for {span:?}"));
        let mut machine = self.machine(id);
        if machine.process.is_some() {
            machine.paused_until = Micros(micros(self.now() + span));
            machine.schedule(Micros(micros(span)), Chore::Wake);
        }
    }

    /// Like [`pause`](Self::pause), but the machine's clock stops too.
    pub fn suspend(&self, id: u32, span: Duration) {
        self.pause(id, span);
        self.machine(id).clock.stop_until(micros(self.now()), micros(self.now() + span));
    }

    /// Gives a machine's clock another rate, within 1 %.
    pub fn drift(&self, id: u32) {
        let rate = any_rate(&mut self.net().chance);
        self.machine(id).clock.set_rate(micros(self.now()), rate);
        self.machine(id).turn();
    }

    /// Stops the processes on one of the client machines that were added last.
    pub fn pause_recent_client(&self, back: u64, span: Duration) {
        let until = Micros(micros(self.now() + span));
        let back = usize::try_from(back).unwrap_or(usize::MAX);
        if let Some(host) = self.net().clients.iter_mut().nth_back(back) {
            host.paused_until = until;
        }
    }

    /// Keeps a running member's disk from completing any write for a while.
    pub fn hang_disk(&self, id: u32, span: Duration) {
        self.say(format_args!("the disk of node {id} hangs for {span:?}"));
        let mut machine = self.machine(id);
        if machine.process.is_some() {
            machine.hung_until = Micros(micros(self.now() + span));
            machine.schedule(Micros(micros(span)), Chore::Wake);
        }
    }

    /// Keeps the thread that executes a running member's commands from any progress for a while.
    pub fn stall_worker(&self, id: u32, span: Duration) {
        self.say(format_args!("the worker of node {id} hangs for {span:?}"));
        let mut machine = self.machine(id);
        if machine.process.is_some() {
            machine.stalled_until = Micros(micros(self.now() + span));
            machine.schedule(Micros(micros(span)), Chore::Wake);
        }
    }

    /// Limits a disk's free space to `free` bytes, or removes the limit.
    pub fn limit_disk(&self, id: u32, free: Option<usize>) {
        self.say(format_args!("the disk of node {id} has room for {free:?} bytes"));
        self.machine(id).disk.borrow_mut().limit(free);
    }

    /// A copy of a machine's files, as a snapshot of its volume would have them.
    #[must_use]
    pub fn image(&self, id: u32) -> Fake {
        let seed = self.net().chance.number();
        self.machine(id).disk.borrow().after_crash(seed)
    }

    /// Replaces the files of a stopped member.
    pub fn restore(&self, id: u32, image: Fake) {
        self.say(format_args!("node {id} gets {} bytes of other files", image.used()));
        self.machine(id).disk.borrow_mut().replace(image);
    }

    /// Empties the directory of a stopped member.
    pub fn wipe(&self, id: u32) {
        self.restore(id, Fake::default());
    }

    /// Gives a machine another address. Its name follows.
    pub fn relocate(&self, id: u32) {
        let subnet = u32::try_from(self.machine(id).life).expect("few restarts");
        self.move_to(id, Ipv4Addr::from_bits(0x0a80_0000 + (subnet << 8) + id).into());
    }

    /// Gives the address of a stopped member to another stopped one, as DHCP may.
    pub fn reassign_address(&self, from: u32, to: u32) {
        let ip = self.machine(from).ip.get();
        self.relocate(from);
        self.move_to(to, ip);
    }

    /// Swaps the addresses of two stopped members.
    pub fn swap_addresses(&self, one: u32, other: u32) {
        let ips = [one, other].map(|id| self.machine(id).ip.get());
        self.move_to(one, Ipv4Addr::UNSPECIFIED.into());
        self.move_to(other, ips[0]);
        self.move_to(one, ips[1]);
    }

    fn move_to(&self, id: u32, ip: IpAddr) {
        let (machine, mut net) = (self.machine(id), self.net());
        let Some(host) = net.hosts.remove(&machine.ip.get()) else { return };
        machine.ip.set(ip);
        net.hosts.insert(ip, host);
        self.say(format_args!("node {id} moves to {ip}"));
    }

    /// Disconnects a machine from members and clients.
    pub fn cut(&self, id: u32) {
        self.say(format_args!("node {id} is cut off"));
        self.net().unplugged.push(Address::Node(id as usize - 1));
    }

    /// Loses all datagrams from one member to another.
    pub fn cut_one_way(&self, from: u32, to: u32) {
        self.say(format_args!("node {to} does not hear node {from}"));
        let [from, to] = [from, to].map(|id| Address::Node(id as usize - 1));
        self.net().one_way_cuts.push((from, to));
    }

    /// Limits the bandwidth between two machines, in both directions.
    pub fn narrow(&self, one: Address, other: Address, link: Bottleneck) {
        self.say(format_args!("{one} and {other} are behind {link:?}"));
        self.net().bottlenecks.extend([((one, other), link), ((other, one), link)]);
    }

    /// Cuts these links between members, and no others. Clients reach all members.
    pub fn partition(&self, partition: Partition) {
        let leader = self.leader();
        self.say(format_args!("partition: {partition:?}, with the leader {leader:?}"));
        self.net().network.cut(partition, leader.map(|id| id as usize - 1), self.machines());
    }

    pub fn set_conditions(&self, conditions: LinkConditions) {
        self.say(format_args!("{conditions:?}"));
        self.net().network.conditions = conditions;
    }

    /// Delivers forged bytes.
    pub fn send_garbage(&self, id: u32) {
        let (bytes, to) = (self.net().network.garbage(), self.address(id));
        self.machine(id).receive(SocketAddr::from(([10, 2, 0, 1], 9)), to, bytes);
    }

    /// Ends all faults. Members that were killed or crashed for good stay down.
    pub fn heal(&self) {
        self.say("all faults end");
        let mut net = self.net();
        net.network.conditions = FAIR;
        net.network.cut(Partition::Whole, None, 0);
        net.unplugged.clear();
        net.one_way_cuts.clear();
        net.bottlenecks.clear();
        let now = net.now().0;
        drop(net);
        for id in (0..self.machines()).map(id_of) {
            let mut machine = self.machine(id);
            (machine.paused_until, machine.hung_until, machine.crashes_in_write) =
                (Micros(0), Micros(0), None);
            machine.stalled_until = Micros(0);
            machine.clock.resume(now);
            machine.disk.borrow_mut().limit(None);
            machine.schedule(
                Micros(0),
                if machine.is_restarting { Chore::Start } else { Chore::Wake },
            );
        }
    }
}
