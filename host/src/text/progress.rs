//! Progress bars for long transfers, and for work on a large store.

use std::io::{self, Read, Write};
use std::path::Path;
use std::time::Duration;

use coracle_store::internal::{SnapshotProgress, StoreSettings as _};
use coracle_store::{Client, Store};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::os::{self, IsTerminal};

/// Shows the client's long transfers on standard error, if that is a terminal. Clear the bar before
/// printing anything.
pub fn show(client: &mut Client) -> ProgressBar {
    if !os::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let bar = ProgressBar::hidden();
    let style = ProgressStyle::with_template("{bar:40} {bytes} of {total_bytes}, {eta} left");
    let bar = style.map_or(bar.clone(), |style| bar.with_style(style));
    let shown = bar.clone();
    client.on_progress(move |done, all| {
        if all > LONG && shown.length() != Some(all as u64) {
            shown.set_length(all as u64);
            shown.reset_eta();
            shown.set_draw_target(ProgressDrawTarget::stderr());
        }
        shown.set_position(done as u64);
    });
    bar
}

/// Shows the steps of a command on standard error, if that is a terminal and the data is large. A step
/// has a bar while its bytes or keys are counted, and otherwise shows how long it has taken.
#[derive(Clone)]
pub struct Meter(Option<ProgressBar>);

impl Meter {
    /// A meter for work on this many bytes.
    pub fn new(bytes: u64) -> Self {
        let is_shown = bytes >= LARGE && os::stderr().is_terminal();
        Self(
            is_shown
                .then(|| ProgressBar::with_draw_target(Some(bytes), ProgressDrawTarget::hidden())),
        )
    }

    /// A meter for work on a data directory. The work itself reports a directory that is unreadable.
    pub fn for_directory(path: &Path) -> Self {
        let files = path.read_dir().into_iter().flatten().flatten();
        Self::new(files.filter_map(|file| Some(file.metadata().ok()?.len())).sum())
    }

    /// A meter for listing the client's store. The list itself reports a cluster that does not answer.
    pub fn for_list(client: &mut Client) -> (Self, u64) {
        let usage = os::stderr().is_terminal().then(|| client.usage().ok()).flatten();
        usage.map_or((Self(None), 0), |usage| (Self::new(usage.bytes), usage.keys))
    }

    /// Runs one step, and leaves nothing on the screen.
    pub fn during<T>(&self, what: &'static str, work: impl FnOnce() -> T) -> T {
        let Some(bar) = &self.0 else { return work() };
        bar.reset();
        restyle(bar, "{spinner} {msg}, {elapsed}");
        bar.set_message(what);
        bar.set_draw_target(ProgressDrawTarget::stderr());
        bar.tick();
        bar.enable_steady_tick(TICK);
        let result = work();
        bar.disable_steady_tick();
        bar.finish_and_clear();
        bar.set_draw_target(ProgressDrawTarget::hidden());
        result
    }

    /// Counts the snapshots that this store writes or restores.
    pub fn follow(&self, store: &mut Store) {
        let Some(bar) = self.0.clone() else { return };
        store.on_snapshot_progress(move |SnapshotProgress { is_writing, done, total, .. }| {
            if done < bar.position() {
                bar.reset_eta();
            }
            restyle(&bar, BYTES);
            bar.set_message(if is_writing { "writing the store" } else { "loading the store" });
            bar.set_length(total);
            bar.set_position(done);
        });
    }

    /// Counts what is read from `source`.
    pub fn reader(&self, source: impl Read) -> impl Read {
        let bar = self.0.clone().unwrap_or_else(ProgressBar::hidden);
        restyle(&bar, BYTES);
        bar.wrap_read(source)
    }

    /// Writes and counts these bytes.
    ///
    /// # Errors
    /// Those of the sink.
    pub fn write(&self, bytes: &[u8], sink: impl Write) -> io::Result<()> {
        let bar = self.0.clone().unwrap_or_else(ProgressBar::hidden);
        restyle(&bar, BYTES);
        let mut sink = bar.wrap_write(sink);
        bytes.chunks(1 << 20).try_for_each(|chunk| sink.write_all(chunk))
    }

    /// Shows the keys that a list has found, out of `all` if that is known.
    pub fn count_keys(&self, found: usize, all: Option<u64>) {
        let Some(bar) = &self.0 else { return };
        let template = match all {
            Some(_) => "{msg} {wide_bar} {human_pos} of {human_len} keys, {eta} left",
            None => "{spinner} {msg}, {human_pos} keys",
        };
        restyle(bar, template);
        bar.set_length(all.unwrap_or(0).max(found as u64));
        bar.set_position(found as u64);
    }
}

fn restyle(bar: &ProgressBar, template: &str) {
    ProgressStyle::with_template(template).into_iter().for_each(|style| bar.set_style(style));
}

const BYTES: &str = "{msg} {wide_bar} {bytes} of {total_bytes}, {eta} left";
const TICK: Duration = Duration::from_millis(100);
/// Less data takes no noticeable time.
const LARGE: u64 = 8 << 20;
/// Shorter transfers finish too quickly for a bar.
const LONG: usize = 64 << 10;
