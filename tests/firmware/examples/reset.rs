//! A member that stores nothing, but keeps its incarnation across a planned reset, such as by a
//! watchdog or for a firmware update. It leaves an image of itself in memory that survives the
//! reset, and the next start resumes from it. After any other stop there is no image, so the member
//! is new, and the others replace the old one with it.
//!
//! Here a cluster of one resets itself twice. The first reset must keep its incarnation and its
//! sum. Before the second, a bit of the image is flipped, as in unpowered memory, so the member
//! must get a new incarnation. The program exits with status 0.
//!
//! A data cache, such as a Cortex-M7's, must be cleaned twice: after the image is consumed and
//! before the member sends anything, and after a new image is written and before the reset.
#![no_std]
#![no_main]

use core::mem::MaybeUninit;
use core::ptr::addr_of_mut;

use coracle::{
    Array, Checksum, ClusterId, Incarnation, Node, NodeId, Options, Raft, ResumeError, RoleName,
    Ticks, Timing, Volatile,
};
use coracle_firmware::random::Random;
use coracle_firmware::thin::{Log, Member, Total};
use cortex_m::Peripherals;
use cortex_m::peripheral::SCB;
use semihosting::process::exit;
use static_cell::{ConstStaticCell, StaticCell};

coracle_firmware::reporting!();

static LOG: ConstStaticCell<Log> = ConstStaticCell::new(Array::zeroed());
static MEMBER: StaticCell<Member> = StaticCell::new();

/// Memory that survives a reset. Its contents are arbitrary after power-up. It occupies whole lines
/// of the data cache, so that cleaning it affects nothing else.
#[repr(align(32))]
struct Kept {
    /// The number of starts, and its complement, which distinguishes it from arbitrary contents.
    starts: [u32; 2],
    /// The previous incarnation, for comparison.
    life: Incarnation,
    /// As long as the log and the sessions, and some 250 bytes more.
    image: [u8; 5000],
}

/// The runtime does not initialise this section.
#[unsafe(link_section = ".uninit.kept")]
static mut KEPT: MaybeUninit<Kept> = MaybeUninit::uninit();

#[cortex_m_rt::entry]
fn main() -> ! {
    // SAFETY: this is the only reference, `main` is entered once, and any bytes are a valid `Kept`.
    let kept = unsafe { &mut *addr_of_mut!(KEPT).cast::<Kept>() };
    let starts = if kept.starts[0] == !kept.starts[1] { kept.starts[0] + 1 } else { 1 };
    kept.starts = [starts, !starts];
    let Some(Peripherals { mut SCB, .. }) = Peripherals::take() else { exit(1) };

    let member = set_up(starts);
    let resumed = member.resume(&mut kept.image);
    // The image may still be intact in the memory behind the cache, and the next start would resume
    // the same incarnation again. So clean the cache before the member is first polled.
    write_back(&mut SCB, kept);
    let life = member.raft().member().incarnation;
    serve(member);
    let sum = member.machine().0;
    defmt::println!("start {=u32}: life {=u64:#x}, sum {=u64}", starts, life.0, sum);
    match starts {
        1 => assert!(resumed == Err(ResumeError::NoImage) && sum == 5),
        2 => assert!(resumed == Ok(()) && life == kept.life && sum == 10),
        _ => {
            assert!(resumed == Err(ResumeError::Damaged) && life != kept.life && sum == 5);
            exit(0);
        }
    }
    kept.life = life;
    let Ok(length) = member.retire(&mut kept.image) else { exit(1) };
    if starts == 2 {
        kept.image[length / 2] ^= 1;
    }
    write_back(&mut SCB, kept);
    SCB::sys_reset();
}

/// Flushes the kept memory from the data cache, if there is one.
fn write_back(scb: &mut SCB, kept: &Kept) {
    if SCB::dcache_enabled() {
        scb.clean_dcache_by_ref(kept);
    }
}

/// A blank member. Its randomness must differ between starts, so a product needs an entropy source.
#[inline(never)]
fn set_up(starts: u32) -> &'static mut Member {
    let options = Options::new(ClusterId(7), NodeId(1), Timing::from_heartbeat(Ticks(50)));
    let Some(log) = LOG.try_take() else { exit(1) };
    let raft = Raft::new(&options, &[], log, Random::new(u64::from(starts)), Checksum);
    let Ok(raft) = raft else { exit(1) };
    MEMBER.init_with(|| Node::new(raft, Volatile, Total(0)))
}

/// Does one command.
#[inline(never)]
fn serve(member: &mut Member) {
    let mut buffer = [0; 1200];
    for beat in 0..20 {
        member.tell_time(Ticks(50 * beat));
        while let Ok(Some(_)) = member.poll(&mut buffer) {}
        if member.raft().role() == RoleName::Leader && member.propose(&5).is_ok() {
            while let Ok(Some(_)) = member.poll(&mut buffer) {}
            return;
        }
    }
    exit(1)
}
