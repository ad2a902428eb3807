//! The power goes at every step, and whatever may be left is left.

use std::collections::HashSet;
use std::io::ErrorKind;
use std::mem::discriminant;

use coracle::EntryId;
use coracle_disk::{Batch, Files};
use rand_core::SeedableRng;

use crate::fake::Fake;
use crate::script::{Chance, Player, SnapshotState, State, Step, open, script};

const STEPS: usize = 200;
/// A short script that has everything in it.
const QUICK: u64 = 2;
const QUICK_STEPS: usize = 50;
/// How many crashes at each step, each with other survivors.
const SURVIVORS: u64 = 12;

/// Runs a script until the power goes; what there may be afterwards.
fn run(files: &Fake, script: &[(Step, State)]) -> Vec<State> {
    play(files, script).0
}

/// The same, and whether it goes between the beginning and the end of a save.
fn play(files: &Fake, script: &[(Step, State)]) -> (Vec<State>, bool) {
    let Ok((medium, _)) = open(files) else { return (vec![State::default()], false) };
    let mut player = Player::new(files.clone(), medium);
    let mut state = State::default();
    for (step, after) in script {
        match player.act(step) {
            Ok(done) => assert!(done, "{step:?} finds no room"),
            Err(_) => return (state.on_the_way(step), player.plan.is_some()),
        }
        state = after.clone();
        assert_eq!(player.medium.last(), state.last());
    }
    (vec![state], player.plan.is_some())
}

/// What a script does while a save is under way.
#[derive(Clone, Copy, Debug, Default)]
struct Meanwhile {
    saves: u32,
    /// How many segments are begun before its file is written, while it is, and behind that.
    rolls: [u32; 3],
    /// How many batches take the place of entries then.
    replaced: u32,
}

impl Meanwhile {
    fn add(&mut self, script: &[(Step, State)]) {
        let files = Fake::default();
        let mut player = Player::new(files.clone(), open(&files).unwrap().0);
        let mut state = State::default();
        let mut place = 0;
        for (step, after) in script {
            let newest = newest_segment(&files);
            player.act(step).unwrap();
            match step {
                Step::Begin(_) => place = 0,
                Step::Draft(_, batch) => {
                    self.rolls[1] += u32::from(newest_segment(&files) > newest);
                    self.replaced += u32::from(replaces(batch, &state));
                    place = 2;
                }
                Step::Write(batch) if player.plan.is_some() => {
                    self.rolls[place] += u32::from(newest_segment(&files) > newest);
                    self.replaced += u32::from(replaces(batch, &state));
                }
                Step::Finish(_) => self.saves += 1,
                _ => {}
            }
            state = after.clone();
        }
    }
}

fn newest_segment(files: &Fake) -> Option<String> {
    files.list().unwrap().into_iter().filter(|name| name.starts_with("log-")).max()
}

fn replaces(batch: &Batch, state: &State) -> bool {
    batch.runs.first().is_some_and(|(first, _)| *first <= state.last().index)
}

#[track_caller]
fn recover(files: &Fake, possible: &[State], place: &str) -> State {
    let opened = open(files);
    let (_, recovered) = opened.unwrap_or_else(|error| panic!("{place}: {error}"));
    let state = State::of(files, &recovered);
    assert!(possible.contains(&state), "{place}: {state:#?} is none of {possible:#?}");
    state
}

/// What the long tests below do at every step, done at some: it takes a moment.
#[test]
fn a_disk_outlives_a_crash_a_crash_in_the_start_behind_it_and_a_refused_write() {
    let script = script(QUICK, QUICK_STEPS);
    let kinds: HashSet<_> = script.iter().map(|(step, _)| discriminant(step)).collect();
    assert_eq!(kinds.len(), 9, "it has steps of every kind");
    let whole = Fake::default();
    run(&whole, &script);
    for step in (0..whole.steps()).step_by(5) {
        let (crashed, refused) = (Fake::default(), Fake::default());
        crashed.die_at(step);
        refused.fail_at(step + 2, ErrorKind::Other);
        for files in [crashed, refused] {
            let possible = run(&files, &script);
            let mut chance = Chance::seed_from_u64(step);
            let again = files.after_crash(&mut chance);
            again.die_at(step % 12);
            let _died = open(&again);
            let left = again.after_crash(&mut chance);
            let mut state = recover(&left, &possible, &format!("step {step}"));
            let mut player = Player::new(left.clone(), open(&left).unwrap().0);
            for (step, after) in crate::script::from(&state, step, 6) {
                assert!(player.act(&step).unwrap());
                state = after;
            }
            recover(&left.after_crash(&mut chance), &[state], &format!("behind step {step}"));
        }
    }
}

#[test]
fn nothing_confirmed_is_lost_wherever_the_power_goes() {
    let (mut points, mut saving_points) = (0, 0);
    let mut all = Meanwhile::default();
    for seed in 0..3 {
        let script = script(seed, STEPS);
        let foundings = script.iter().filter(|(step, _)| matches!(step, Step::Found(..))).count();
        assert!(foundings > 0, "script {seed} founds no cluster");
        all.add(&script);
        let whole = Fake::default();
        let end = run(&whole, &script);
        assert_eq!(end.len(), 1);
        for step in 0..whole.steps() {
            let files = Fake::default();
            files.die_at(step);
            let (possible, is_saving) = play(&files, &script);
            for survivors in 0..SURVIVORS {
                let mut chance = Chance::seed_from_u64(survivors);
                let left = files.after_crash(&mut chance);
                recover(&left, &possible, &format!("script {seed}, step {step}, {survivors}"));
                points += 1;
                saving_points += u32::from(is_saving);
            }
        }
        let steps = whole.steps();
        println!("script {seed}: {steps} writes, syncs, renames and removals");
    }
    println!("{points} crashes, {saving_points} of them while a save is under way: {all:?}");
    assert!(points >= 10_000 && saving_points >= 10_000, "{points}, {saving_points}");
    assert!(all.saves >= 10 && all.replaced >= 10, "{all:?}");
    assert!(all.rolls.iter().all(|rolls| *rolls > 0), "{all:?}");
}

#[test]
fn a_crash_in_a_recovery_loses_no_more_than_the_first() {
    let script = script(1, STEPS);
    let whole = Fake::default();
    run(&whole, &script);
    let mut points = 0;
    for step in (0..whole.steps()).step_by(3) {
        let files = Fake::default();
        files.die_at(step);
        let possible = run(&files, &script);
        let left = files.after_crash(&mut Chance::seed_from_u64(step));
        let untouched = left.copy();
        open(&untouched).unwrap();
        for second in left.steps()..untouched.steps() {
            let again = left.copy();
            again.die_at(second);
            assert!(open(&again).is_err());
            let again = again.after_crash(&mut Chance::seed_from_u64(second));
            recover(&again, &possible, &format!("step {step}, then {second}"));
            points += 1;
        }
    }
    println!("{points} crashes in a recovery");
    assert!(points > 1000, "{points}");
}

/// The start reads names that are not durable yet, and must not build on them before they are.
#[test]
fn a_kill_and_then_a_loss_of_power_in_the_next_start_lose_nothing() {
    let script = script(QUICK, QUICK_STEPS);
    let whole = Fake::default();
    run(&whole, &script);
    let mut points = 0;
    for step in 0..whole.steps() {
        let files = Fake::default();
        files.die_at(step);
        let possible = run(&files, &script);
        if !files.has_unsynced_names() {
            continue;
        }
        let started = files.after_kill();
        let state = recover(&started, &possible, &format!("step {step}"));
        for second in files.steps()..=started.steps() {
            let again = files.after_kill();
            again.die_at(second);
            // After a whole start the others may have heard what it found.
            let possible =
                if open(&again).is_ok() { std::slice::from_ref(&state) } else { &possible };
            for survivors in 0..4 {
                let mut chance = Chance::seed_from_u64(second * 4 + survivors);
                let left = again.after_unordered_crash(&mut chance);
                recover(&left, possible, &format!("step {step}, then {second}, {survivors}"));
                points += 1;
            }
        }
    }
    assert!(points > 1000, "{points}");
}

#[test]
fn a_recovered_medium_takes_more_and_keeps_it() {
    let script = script(2, STEPS);
    let whole = Fake::default();
    run(&whole, &script);
    for step in (0..whole.steps()).step_by(5) {
        let files = Fake::default();
        files.die_at(step);
        run(&files, &script);
        let left = files.after_crash(&mut Chance::seed_from_u64(step));
        let (medium, recovered) = open(&left).unwrap();
        let mut player = Player::new(left.clone(), medium);
        let mut state = State::of(&left, &recovered);
        // From wherever it is, the rest of another script that begins with a new term.
        for (step, _) in crate::script::from(&state, 99, 20) {
            player.act(&step).unwrap();
            state = state.on_the_way(&step).pop().unwrap();
        }
        let left = left.after_crash(&mut Chance::seed_from_u64(step + 1));
        let (_, recovered) = open(&left).unwrap();
        assert_eq!(State::of(&left, &recovered), state, "step {step}");
    }
}

#[test]
fn a_refused_write_is_not_confirmed_and_the_next_start_is_sound() {
    let script = script(1, STEPS);
    let whole = Fake::default();
    run(&whole, &script);
    for step in 0..whole.steps() {
        let files = Fake::default();
        files.fail_at(step, ErrorKind::Other);
        let possible = run(&files, &script);
        let left = files.after_crash(&mut Chance::seed_from_u64(step));
        recover(&left, &possible, &format!("step {step}"));
    }
}

#[test]
fn what_a_start_behind_a_failure_goes_on_with_outlives_the_power() {
    let script = script(1, STEPS);
    let whole = Fake::default();
    run(&whole, &script);
    let mut points = 0;
    for step in 0..whole.steps() {
        let failed = Fake::default();
        failed.fail_at(step, ErrorKind::Other);
        let possible = run(&failed, &script);
        let started = failed.copy();
        let state = recover(&started, &possible, &format!("step {step}"));
        // The others may have heard that it is all there.
        for survivors in 0..3 {
            let left = started.after_crash(&mut Chance::seed_from_u64(survivors));
            recover(&left, std::slice::from_ref(&state), &format!("step {step}, {survivors}"));
            points += 1;
        }
        for second in (failed.steps()..started.steps()).step_by(6) {
            let again = failed.copy();
            again.die_at(second);
            assert!(open(&again).is_err());
            let left = again.after_crash(&mut Chance::seed_from_u64(second));
            recover(&left, &possible, &format!("step {step}, then {second}"));
            points += 1;
        }
    }
    println!("{points} crashes behind a failure");
    assert!(points >= 4000, "{points}");
}

#[test]
fn a_save_that_a_leaders_snapshot_has_overtaken_changes_nothing() {
    let (script, _) = script(0, STEPS).into_iter().unzip::<_, _, Vec<_>, Vec<_>>();
    let begin = script.iter().position(|step| matches!(step, Step::Begin(_))).unwrap();
    let Step::Begin(snapshot_state) = &script[begin] else { panic!("it begins") };
    let files = Fake::default();
    let mut player = Player::new(files.clone(), open(&files).unwrap().0);
    script[..=begin].iter().for_each(|step| assert!(player.act(step).unwrap()));
    let nothing = Batch::default();
    assert!(player.act(&Step::Draft(snapshot_state.clone(), nothing)).unwrap());
    let id = EntryId { index: player.medium.last().index.next(), ..player.medium.last() };
    let leaders = SnapshotState { applied: id, base: id, contents: vec![3; 300] };
    assert!(player.act(&Step::Install(leaders.clone())).unwrap());
    assert!(player.act(&Step::Finish(snapshot_state.clone())).is_err());
    let recovered = open(&files).unwrap().1;
    let state = State::of(&files, &recovered);
    assert_eq!((state.snapshot_state, state.base), (Some(leaders), id));
}
