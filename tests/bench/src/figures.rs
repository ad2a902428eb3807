//! Measurements of a run, and the resulting cost per command.

use std::fmt;
use std::time::Instant;

use cpu_time::ThreadTime;

use coracle_kit::allocations::{self, Counting};

use crate::callgrind;
use crate::cluster::Traffic;

/// The cost of one command.
#[derive(Clone, Copy, Debug)]
pub struct Figures {
    /// Processor time, in nanoseconds.
    pub cpu_ns: f64,
    /// Wall-clock time, in nanoseconds.
    pub wall_ns: f64,
    /// Allocations.
    pub allocs: f64,
    /// Datagrams between the nodes.
    pub msgs: f64,
    /// Their bytes, excluding UDP headers.
    pub wire: f64,
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cpu_ns, wall_ns, allocs, msgs, wire } = self;
        write!(f, "cpu_ns={cpu_ns:.1} wall_ns={wall_ns:.1} allocs={allocs:.3} ")?;
        write!(f, "msgs={msgs:.3} wire={wire:.1}")
    }
}

/// The clocks and counters at the start of the measured phase.
pub struct Measurement {
    wall: Instant,
    cpu: ThreadTime,
    allocations: u64,
    traffic: Traffic,
}

impl Measurement {
    /// Starts measuring.
    pub fn start(traffic: Traffic) -> Self {
        let allocations = allocations::count();
        let start = Self { wall: Instant::now(), cpu: ThreadTime::now(), allocations, traffic };
        callgrind::start();
        start
    }

    /// Stops measuring, and divides by the number of commands.
    pub fn end(self, traffic: Traffic, operations: u64) -> Figures {
        callgrind::stop();
        let wall = self.wall.elapsed();
        let cpu = self.cpu.elapsed();
        let allocations = allocations::count() - self.allocations;
        let each = |total: u64| total as f64 / operations as f64;
        Figures {
            cpu_ns: cpu.as_secs_f64() * 1e9 / operations as f64,
            wall_ns: wall.as_secs_f64() * 1e9 / operations as f64,
            allocs: each(allocations),
            msgs: each(traffic.datagrams - self.traffic.datagrams),
            wire: each(traffic.bytes - self.traffic.bytes),
        }
    }
}

#[global_allocator]
static COUNTING: Counting = Counting;
