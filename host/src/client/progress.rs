//! A progress bar for long transfers.

use coracle_store::Client;
use indicatif::{ProgressBar, ProgressStyle};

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
            shown.set_draw_target(indicatif::ProgressDrawTarget::stderr());
        }
        shown.set_position(done as u64);
    });
    bar
}

/// Shorter transfers finish too quickly for a bar.
const LONG: usize = 64 << 10;
