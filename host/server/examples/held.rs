//! How long a snapshot of 100 MB holds a member, and how long a client waits for a command meanwhile.
//!
//! `cargo run --release -p coracle-server --example held -- DIR` starts three members in an empty directory,
//! or without a directory if none is named, and kills one, so that the others need a snapshot. First the
//! state is written at once, then by another thread. It prints what the members log of each snapshot, and the
//! longest time that a command took until the last one was kept.

use std::env;
use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use coracle::{BadSnapshot, Full, Sink, Source, StateMachine};
use coracle_server::Server;
use coracle_server::snapshot::Later;
use log::{LevelFilter, Log, Metadata, Record};

/// A million values that never change, and a number that does.
struct Values {
    values: Arc<Vec<[u8; 100]>>,
    number: u64,
    writes_later: bool,
}

impl StateMachine for Values {
    type Command<'a> = &'a str;
    type Response = u64;
    type Query = ();
    type Answer<'a> = u64;

    fn apply(&mut self, _: &str) -> u64 {
        self.number += 1;
        self.number
    }

    fn query(&self, (): &()) -> u64 {
        self.number
    }

    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        sink.write(&self.number.to_le_bytes())?;
        let values = Arc::clone(&self.values);
        let rest = Later::new(move |sink| values.iter().try_for_each(|value| sink.write(value)));
        if self.writes_later && sink.defer(&rest) { Ok(()) } else { rest.write_to(sink) }
    }

    fn restore<K: Source>(&mut self, _: &mut K) -> Result<(), BadSnapshot> {
        Err(BadSnapshot)
    }
}

/// Hands on what members log of their snapshots.
struct Journal(Sender<String>);

impl Log for Journal {
    fn enabled(&self, _: &Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &Record<'_>) {
        let line = record.args().to_string();
        if line.contains("the node was held for") {
            let _told = self.0.send(line);
        }
    }

    fn flush(&self) {}
}

fn main() -> Result<(), Box<dyn Error>> {
    let folder = env::args_os().nth(1).map(PathBuf::from);
    let (tell, told) = channel();
    log::set_logger(Box::leak(Box::new(Journal(tell)))).map_err(|error| error.to_string())?;
    log::set_max_level(LevelFilter::Info);
    for (writes_later, what) in [(false, "written at once"), (true, "written later")] {
        let folder = folder.as_ref().map(|folder| folder.join(what.replace(' ', "-")));
        println!("{what}:");
        let longest = measure(writes_later, folder.as_deref(), &told)?;
        println!("  the longest command took {:.1} ms", longest.as_secs_f64() * 1000.0);
    }
    Ok(())
}

fn measure(
    writes_later: bool,
    folder: Option<&Path>,
    told: &Receiver<String>,
) -> Result<Duration, Box<dyn Error>> {
    let values = Arc::new(vec![[7; 100]; 1_000_000]);
    let ids = [1, 2, 3];
    let address = |id: u32| format!("127.0.0.1:{}", 7300 + id);
    let start = |id: u32| {
        let values = Values { values: Arc::clone(&values), number: 0, writes_later };
        let server = Server::new(values).id(id).listen(address(id)).log(1 << 23, 1 << 14);
        let others = ids.iter().filter(|other| **other != id);
        let server = others.fold(server, |server, other| server.peer(*other, address(*other)));
        match folder {
            None => server.memory().start(),
            Some(folder) => {
                let folder = folder.join(id.to_string());
                fs::create_dir_all(&folder)?;
                server.data_dir(folder).start()
            }
        }
    };
    let [first, _second, third] = [start(1)?, start(2)?, start(3)?];
    first.command(&"")?;
    third.kill();
    third.wait()?;
    // It may have led.
    first.command(&"")?;
    let (text, mut longest, mut snapshots) = ("x".repeat(900), Duration::ZERO, 0);
    while snapshots < 2 {
        let began = Instant::now();
        first.command(&text.as_str())?;
        longest = longest.max(began.elapsed());
        for line in told.try_iter() {
            println!("  {line}");
            snapshots += 1;
        }
    }
    Ok(longest)
}
