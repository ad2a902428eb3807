//! Power loss, and flash that fails.

use coracle::Ticks;

use crate::cluster::Cluster;
use crate::{MINIMAL, SECRET, accept, boot, field, new_flash, send};

#[test]
fn power_loss_while_saving_leaves_the_old_or_the_new_settings() {
    let flash = new_flash();
    let mut board = boot(&flash);
    flash.watch(8);
    for change in [MINIMAL, "port 1\n", &format!("keys member {SECRET}\nport 2\n"), "port 3\n"] {
        let old = board.settings().cloned();
        accept(&mut board, &format!("{change}save\n"));
        let mut found = [0, 0];
        for cut in flash.take_cuts().into_iter().chain([flash.copy()]) {
            let mut after = boot(&cut);
            let is_new = after.settings() == board.settings();
            assert!(is_new || after.settings() == old.as_ref(), "{change}");
            found[usize::from(is_new)] += 1;
            accept(&mut after, &format!("{MINIMAL}port 4\nsave\n"));
        }
        assert!(found[0] > 0 && found[1] > 0, "{found:?}");
    }
}

#[test]
fn power_loss_while_erasing_never_uncovers_an_older_vote() {
    let mut cluster = Cluster::formed();
    let life = |board: &mut _| [field(board, "incarnation"), field(board, "term")];
    cluster.elect_another();
    let [incarnation, term] = life(&mut cluster.board);
    cluster.flash.watch(32);
    accept(&mut cluster.board, "erase\n");
    assert!(cluster.flash.bytes().iter().all(|byte| *byte == 0xff));
    let cuts = cluster.flash.take_cuts();
    assert!(cuts.len() > 64);
    for cut in cuts {
        let mut board = boot(&cut);
        // A board that reports damage refuses this.
        send(&mut board, format!("{MINIMAL}save\n"));
        let after = life(&mut board);
        assert!(after[0] != incarnation || after[1] == term, "{after:?}");
        accept(&mut board, &format!("erase\n{MINIMAL}save\n"));
        assert_eq!(field(&mut board, "state"), "waiting");
    }
}

#[test]
fn a_damaged_vote_stops_the_board_until_it_is_erased() {
    let cluster = Cluster::formed();
    (2048..5120).step_by(8).filter(|at| at % 1024 >= 64).for_each(|at| cluster.flash.spoil(at));
    let mut board = boot(&cluster.flash);
    assert_eq!(field(&mut board, "state"), "stopped");
    assert!(send(&mut board, "save\n").contains("erase the board"));
    board.tell_time(Ticks(1000));
    board.flush(&mut |_, _| panic!("it must stay silent"));
    accept(&mut board, &format!("erase\n{MINIMAL}save\n"));
    assert_eq!(field(&mut board, "state"), "waiting");
}

#[test]
fn a_failed_write_sends_nothing_and_is_retried() {
    let flash = new_flash();
    let mut board = boot(&flash);
    accept(&mut board, &format!("{MINIMAL}save\n"));
    flash.die_at(flash.steps() + 1, 1);
    board.tell_time(Ticks(1));
    board.flush(&mut |_, _| panic!("its incarnation is not stored"));
    assert!(field(&mut board, "fault").contains("the flash failed"));
    flash.restore_power();
    board.tell_time(Ticks(60_001));
    assert_eq!(field(&mut board, "state"), "waiting");
}
