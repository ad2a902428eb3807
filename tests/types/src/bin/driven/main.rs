//! A member or a client of an example database, which `tests/bench/database` drives.
//!
//! ```text
//! driven redb|sqlite member DIRECTORY ID MEMBERS [ADDRESS]   joins from ADDRESS, if that is given
//! driven redb|sqlite clients MEMBERS COUNT
//! driven redb|sqlite plain DIRECTORY BATCHES SYNCS PAUSE
//! ```
//!
//! Each answer is one line of numbers.

mod counted;
mod stores;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::stdin;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::channel;
use std::thread;
use std::time::{Duration, Instant};

use coracle_server::database::{Database, Export, Remote, Result};
use coracle_server::internal::ExportInternals;
use coracle_server::internal::address::look_up_servers;
use coracle_server::{DatabaseHandle, Server, Session};
use counted::{Counted, SYNCS, TRANSACTIONS};
use stores::{Accounts, Notes, PlainBatch, Store, batch_of_keys};

fn main() -> Result<()> {
    env_logger::init_from_env(env_logger::Env::new().default_filter_or("info"));
    let words: Vec<String> = std::env::args().skip(1).collect();
    match &words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["redb", rest @ ..] => run::<Notes>(rest),
        ["sqlite", rest @ ..] => run::<Accounts>(rest),
        _ => Err(USAGE.into()),
    }
}

fn run<D: Store>(words: &[&str]) -> Result<()> {
    match *words {
        ["member", directory, id, members, ref address @ ..] => {
            member::<D>(directory, id.parse()?, members, address.first().copied())
        }
        ["clients", members, count] => clients::<D>(members, count.parse()?),
        ["plain", directory, batches, syncs, pause] => {
            let pause = Duration::from_micros(pause.parse()?);
            let (batches, syncs) = (batches.parse()?, syncs.parse()?);
            // In a process with one thread, glibc's allocator and mutexes skip their atomics.
            let run = || plain::<D>(Path::new(directory), batches, syncs, pause);
            thread::scope(|scope| scope.spawn(run).join()).map_err(|_| "the loop has panicked")?
        }
        _ => Err(USAGE.into()),
    }
}

/// Answers each line of its standard input.
fn member<D: Store>(directory: &str, id: u32, members: &str, address: Option<&str>) -> Result<()> {
    let (sender, opened) = channel();
    let open = move |folder: &Path| {
        D::open(folder).map(Counted).inspect(|_| _ = sender.send(Instant::now()))
    };
    let builder = Server::database(open).id(id).data_dir(directory).patience(PATIENCE);
    let node = match address {
        Some(address) => builder.listen(address).join(members, true).start()?,
        None => builder.members(members).start()?,
    };
    let opened = opened.recv()?;
    for line in stdin().lines() {
        match line?.split(' ').collect::<Vec<_>>()[..] {
            // The seconds from the database's opening until a linearizable read has succeeded.
            ["ready"] => {
                println!("{}", node.read().wait().map(|_| opened.elapsed().as_secs_f64())?)
            }
            ["status"] => {
                let status = node.status().wait()?;
                println!("{} {}", status.term.0, status.leader.map_or(0, |id| id.0));
            }
            ["rows"] => rows::<D>(node.read().wait()?)?,
            ["write", prefix, clients, count, bytes, pause] => {
                let (count, pause) = (count.parse()?, Duration::from_micros(pause.parse()?));
                let load = Load { prefix, count, bytes: bytes.parse()?, pause };
                load.run(&node, clients.parse()?)?;
            }
            // Prints the transactions since the start, and how many of them were synced.
            ["batches", count] => {
                for batch in 0..count.parse()? {
                    let writes =
                        batch_of_keys(batch).map(|key| node.command(D::write(key, 1, 100)));
                    writes
                        .collect::<Vec<_>>()
                        .into_iter()
                        .try_for_each(|it| it.wait().map(drop))?;
                }
                let [transactions, syncs] =
                    [&TRANSACTIONS, &SYNCS].map(|it| it.load(Ordering::Relaxed));
                println!("{transactions} {syncs}");
            }
            _ => return Err(USAGE.into()),
        }
    }
    Ok(node.stop().map(drop)?)
}

/// Writes without coracle, with evenly spaced syncs and a pause before each batch. Prints the
/// processor seconds of that, without those of making up the keys and of closing the database.
fn plain<D: Store>(folder: &Path, count: u64, syncs: u64, pause: Duration) -> Result<()> {
    let batch = |number| PlainBatch {
        keys: batch_of_keys(number).collect(),
        must_sync: (number + 1) * syncs / count > number * syncs / count,
    };
    let batches: Vec<_> = (0..count).map(batch).collect();
    let (began, mut ended) = (processor_time()?, None);
    let end = std::iter::from_fn(|| {
        ended = Some(processor_time());
        None
    });
    D::plain_loop(folder, batches.into_iter().inspect(|_| thread::sleep(pause)).chain(end))?;
    println!("{}", (ended.ok_or("the loop has not ended")?? - began).as_secs_f64());
    Ok(())
}

/// That of this thread.
fn processor_time() -> Result<Duration> {
    let numbers = std::fs::read_to_string("/proc/thread-self/schedstat")?;
    Ok(Duration::from_nanos(numbers.split(' ').next().unwrap_or_default().parse()?))
}

/// Writes to new keys.
struct Load<'a> {
    prefix: &'a str,
    count: u64,
    bytes: usize,
    pause: Duration,
}

impl Load<'_> {
    /// Keeps a write of each client in flight. Prints the seconds of all, and of the longest.
    fn run<D: Store>(&self, node: &DatabaseHandle<Counted<D>>, clients: u64) -> Result<()> {
        let (began, (sender, outcomes)) = (Instant::now(), channel());
        let send = |number: u64| {
            let (sender, sent) = (sender.clone(), Instant::now());
            let command = D::write(format!("{}{number:012}", self.prefix), 1, self.bytes);
            node.command(command).then(move |outcome| _ = sender.send((outcome, sent.elapsed())));
        };
        (0..clients.min(self.count)).for_each(send);
        let mut longest = Duration::ZERO;
        for next in clients..clients + self.count {
            let (outcome, took) = outcomes.recv()?;
            if D::previous(outcome?) != Some(0) {
                return Err("a write has taken effect twice".into());
            }
            longest = longest.max(took);
            if next < self.count {
                thread::sleep(self.pause);
                send(next);
            }
        }
        println!("{} {}", began.elapsed().as_secs_f64(), longest.as_secs_f64());
        Ok(())
    }
}

/// Prints their number and a hash of them.
fn rows<D: Database>(view: D::View) -> Result<()> {
    let (mut count, mut hasher) = (0, DefaultHasher::new());
    let mut write = |row: &[u8]| {
        count += 1;
        row.hash(&mut hasher);
        Ok(())
    };
    D::export(view, &mut Export::new(&mut write))?;
    println!("{count} {}", hasher.finish());
    Ok(())
}

/// Each client counts up its own key, and checks each response. A line of input asks for the number
/// of writes, and the input's end stops them.
fn clients<D: Store>(members: &str, count: u32) -> Result<()> {
    let members = look_up_servers("the members", members)?;
    let (written, has_ended) = (AtomicU64::new(0), AtomicBool::new(false));
    let client = |client: u32| -> Result<()> {
        let mut session = Session::new(&members)?;
        session.limit(PATIENCE);
        let remote = Remote::<D>::with_session(session)?;
        for number in (1..).take_while(|_| !has_ended.load(Ordering::Relaxed)) {
            let response =
                remote.command(D::write(format!("client {client}"), number, 2000)).wait()?;
            let previous = D::previous(response);
            if previous != Some(number - 1) {
                return Err(format!("write {number} has followed write {previous:?}").into());
            }
            written.fetch_add(1, Ordering::Relaxed);
            thread::sleep(Duration::from_millis(2));
        }
        Ok(())
    };
    thread::scope(|scope| {
        for number in 0..count {
            scope.spawn(move || {
                if let Err(why) = client(number) {
                    eprintln!("client {number}: {why}");
                    std::process::exit(1);
                }
            });
        }
        stdin().lines().for_each(|_| println!("{}", written.load(Ordering::Relaxed)));
        has_ended.store(true, Ordering::Relaxed);
    });
    Ok(())
}

const PATIENCE: Duration = Duration::from_secs(600);
const USAGE: &str = "see the top of this program's source";
