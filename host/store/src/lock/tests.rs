//! Contenders with a real store, whose cluster is as quick, as slow or as forgetful as a test needs.

mod cluster;
mod walks;

use std::time::Duration;

use coracle_machines::Refusal;
use coracle_machines::store::Capacity;

use super::{Ask, Contender, DEFAULT_HOLD, LONGEST_HOLD, LockStatus, LossReason, Next, Trouble};
use crate::STANDARD_CAPACITY;
use cluster::{Cluster, Fate, carry};

const SPAN: Duration = Duration::from_secs(10);
const SHORT: Duration = Duration::from_secs(3);
const LONG: Duration = LONGEST_HOLD;

fn contender(name: &str, random: u64) -> Contender {
    Contender::new(name, &format!("contender {random}"), random, SPAN).unwrap()
}

/// Lets all contenders ask what they want to know, and time pass, until this holds for one of them.
fn until(
    cluster: &mut Cluster,
    contenders: &mut [Contender],
    is_it: impl Fn(&LockStatus) -> bool,
) -> usize {
    for _ in 0..100_000 {
        let mut pause = Duration::from_secs(1);
        for (place, contender) in contenders.iter_mut().enumerate() {
            match contender.next(cluster.now) {
                Next::Ask(question) => {
                    carry(cluster, contender, &question, Fate::Answered);
                    pause = Duration::ZERO;
                }
                Next::Wait(longest) => pause = pause.min(longest),
                Next::Nothing => {}
            }
            if is_it(&contender.stand(cluster.now)) {
                return place;
            }
        }
        cluster.pass(pause);
    }
    panic!("it never comes to that: {contenders:?}");
}

/// Gives a place up, and waits until that is done.
fn leave(cluster: &mut Cluster, contender: &mut Contender) {
    contender.leave();
    assert_eq!(contender.stand(cluster.now), LockStatus::Left);
    for _ in 0..100 {
        match contender.next(cluster.now) {
            Next::Ask(question) => carry(cluster, contender, &question, Fate::Answered),
            Next::Wait(longest) => cluster.pass(longest),
            Next::Nothing => return,
        }
    }
    panic!("it does not leave: {contender:?}");
}

fn holds(stand: &LockStatus) -> bool {
    matches!(stand, LockStatus::Held(_))
}

fn token(contender: &Contender, now: Duration) -> u64 {
    let LockStatus::Held(held) = contender.stand(now) else { panic!("{:?}", contender.stand(now)) };
    held.token
}

#[test]
fn the_first_that_comes_is_served_first_though_the_line_has_many_pages() {
    let mut cluster = Cluster::new(STANDARD_CAPACITY);
    let mut all: Vec<_> = (0..60).map(|random| contender("a lock", random * 7919)).collect();
    // The contenders queue one after another.
    for place in 0..all.len() {
        let stands = |stand: &LockStatus| !matches!(stand, LockStatus::Coming);
        until(&mut cluster, &mut all[place..=place], stands);
    }
    let mut last = 0;
    for place in 0..all.len() {
        assert_eq!(until(&mut cluster, &mut all[place..], holds), 0, "place {place}");
        let now = token(&all[place], cluster.now);
        assert!(now > last, "{now} after {last}");
        last = now;
        leave(&mut cluster, &mut all[place]);
    }
    assert_eq!(cluster.places(), 0);
}

/// For each question until the lock is held: its answer is lost, or the question itself, or it comes late.
#[test]
fn one_place_is_left_whatever_is_lost() {
    for fate in [Fate::AnswerLost, Fate::QuestionLost, Fate::Late] {
        for lost in 0..12 {
            let mut cluster = Cluster::new(STANDARD_CAPACITY);
            cluster.pass(SPAN * 2);
            let mut contender = contender("a lock", 5);
            let mut asked = 0;
            while !holds(&contender.stand(cluster.now)) {
                match contender.next(cluster.now) {
                    Next::Ask(question) => {
                        let fate = if asked == lost { fate } else { Fate::Answered };
                        carry(&mut cluster, &mut contender, &question, fate);
                        asked += 1;
                    }
                    Next::Wait(longest) => cluster.pass(longest),
                    Next::Nothing => panic!("it has not left"),
                }
                assert!(cluster.places() <= 1, "{fate:?} {lost}");
            }
            assert_eq!(cluster.places(), 1, "{fate:?} {lost}");
            assert!(asked < 25, "{asked} questions");
        }
    }
}

#[test]
fn a_place_that_has_vanished_is_taken_anew_and_a_lock_is_lost() {
    let mut cluster = Cluster::new(STANDARD_CAPACITY);
    let mut both = [contender("a lock", 1), contender("a lock", 2)];
    until(&mut cluster, &mut both[..1], holds);
    until(&mut cluster, &mut both[1..], |stand| *stand == LockStatus::Waiting { ahead: 1 });
    // Both machines sleep for longer than their leases last.
    cluster.pass(SPAN * 3);
    assert_eq!(both[0].stand(cluster.now), LockStatus::Lost(LossReason::Silence));
    assert_eq!(until(&mut cluster, &mut both, holds), 1);
    assert_eq!(both[0].stand(cluster.now), LockStatus::Lost(LossReason::Silence), "for good");
    leave(&mut cluster, &mut both[0]);
    assert!(holds(&both[1].stand(cluster.now)));
}

/// After each number of requests, the cluster loses everything, or a survivor continues with only
/// the keys.
#[test]
fn a_cluster_that_was_formed_anew_grants_nothing_while_a_holder_may_count_on_it() {
    for (span, keeps_keys) in [(SPAN, false), (SPAN, true), (LONG, false), (LONG, true)] {
        for asked in 0..14 {
            let mut cluster = Cluster::new(STANDARD_CAPACITY);
            cluster.pass(span * 2);
            let mut both = [1, 2].map(|random| Contender::new("a lock", "", random, span).unwrap());
            let mut left = asked;
            while left > 0 {
                match both[0].next(cluster.now) {
                    Next::Ask(question) => {
                        carry(&mut cluster, &mut both[0], &question, Fate::Answered);
                        left -= 1;
                    }
                    Next::Wait(longest) => cluster.pass(longest),
                    Next::Nothing => panic!("it has not left"),
                }
            }
            let before = both[0].stand(cluster.now);
            cluster.form_anew(keeps_keys);
            let formed = cluster.now;
            if span > SPAN {
                // A shorter lock opens the epoch for its like before that.
                until(&mut cluster, &mut [contender("another lock", 3)], holds);
            }
            if let LockStatus::Held(held) = before {
                assert_eq!(until(&mut cluster, &mut both[1..], holds), 0);
                assert!(cluster.now > held.until, "{asked}");
                assert!(token(&both[1], cluster.now) > held.token);
                let lost = both[0].stand(cluster.now);
                assert_eq!(lost, LockStatus::Lost(LossReason::Silence), "{asked}");
            } else {
                until(&mut cluster, &mut both, holds);
                assert!(cluster.now - formed >= span, "{asked}");
            }
            assert!(cluster.now - formed < span * 2, "{asked} {:?}", cluster.now - formed);
        }
    }
}

#[test]
fn a_short_span_waits_for_the_longer_span_of_an_earlier_epoch() {
    for keeps_keys in [false, true] {
        let mut cluster = Cluster::new(STANDARD_CAPACITY);
        let mut old = [Contender::new("a lock", "", 1, DEFAULT_HOLD).unwrap()];
        until(&mut cluster, &mut old, holds);
        cluster.form_anew(keeps_keys);
        until(&mut cluster, &mut [Contender::new("a lock", "", 2, SHORT).unwrap()], holds);
        assert_eq!(old[0].stand(cluster.now), LockStatus::Lost(LossReason::Silence));
    }
}

/// Takes a lock and gives it up. Returns the token.
fn next_token(cluster: &mut Cluster) -> u64 {
    let mut one = [contender("a lock", 1)];
    until(cluster, &mut one, holds);
    let token = token(&one[0], cluster.now);
    leave(cluster, &mut one[0]);
    token
}

const TODAY: Duration = Duration::from_secs(1_800_000_000);

#[test]
fn tokens_grow_when_a_recovered_cluster_loses_all_its_data() {
    let mut cluster = Cluster::new(STANDARD_CAPACITY);
    cluster.date = TODAY;
    let first = next_token(&mut cluster);
    cluster.form_anew(true);
    cluster.skip(1 << 46);
    let recovered = next_token(&mut cluster);
    cluster.form_anew(false);
    let blank = next_token(&mut cluster);
    assert!(first < recovered && recovered < blank, "{first} {recovered} {blank}");
}

#[test]
fn tokens_grow_across_a_recovery_though_all_clocks_were_reset() {
    for (written, skipped) in [(0, 0), (0, 1 << 46), (1 << 30, 0), (1 << 30, 1 << 46)] {
        let mut cluster = Cluster::new(STANDARD_CAPACITY);
        cluster.date = TODAY;
        let first = next_token(&mut cluster);
        cluster.date = Duration::ZERO;
        cluster.skip(written);
        let last = next_token(&mut cluster);
        cluster.form_anew(true);
        cluster.skip(skipped);
        let recovered = next_token(&mut cluster);
        assert!(first < last && last < recovered, "{written} {skipped}");
    }
}

/// A short lock opens all locks of an epoch, while a holder may still rely on an earlier long one.
#[test]
fn a_long_lock_stays_closed_for_its_span_though_short_ones_are_open() {
    let mut cluster = Cluster::new(STANDARD_CAPACITY);
    until(&mut cluster, &mut [contender("another lock", 1)], holds);
    let formed = cluster.now;
    let mut long = [Contender::new("a lock", "", 2, LONG).unwrap()];
    until(&mut cluster, &mut long, |stand| matches!(stand, LockStatus::Closed { .. }));
    until(&mut cluster, &mut long, holds);
    assert!(cluster.now - formed >= LONG - SPAN * 2, "{:?}", cluster.now - formed);
}

#[test]
fn a_holder_learns_that_the_cluster_was_formed_anew() {
    for keeps_keys in [false, true] {
        let mut cluster = Cluster::new(STANDARD_CAPACITY);
        let mut one = [contender("a lock", 1)];
        until(&mut cluster, &mut one, holds);
        cluster.form_anew(keeps_keys);
        until(&mut cluster, &mut one, |stand| *stand == LockStatus::Lost(LossReason::FormedAnew));
        // It gives the place up that a survivor may have kept.
        leave(&mut cluster, &mut one[0]);
        assert_eq!(cluster.places(), 0);
    }
}

#[test]
fn two_that_open_the_locks_at_once_open_them_once() {
    let mut cluster = Cluster::new(STANDARD_CAPACITY);
    cluster.pass(SPAN * 2);
    let mut both = [contender("a", 1), contender("b", 2)];
    let mut marks = [None, None];
    // Both are about to set the marker that neither has found.
    for (contender, mark) in both.iter_mut().zip(&mut marks) {
        while mark.is_none() {
            let Next::Ask(question) = contender.next(cluster.now) else { panic!("it waits") };
            let is_mark = |command: &[u8]| command.windows(6).any(|bytes| bytes == b"\x05\0lock");
            match &question.ask {
                Ask::Command(command) if is_mark(command) => *mark = Some(question),
                _ => carry(&mut cluster, contender, &question, Fate::Answered),
            }
        }
    }
    for (contender, mark) in both.iter_mut().zip(marks) {
        carry(&mut cluster, contender, &mark.unwrap(), Fate::Answered);
    }
    let marker = cluster.marker();
    for place in 0..2 {
        until(&mut cluster, &mut both[place..=place], holds);
    }
    assert_eq!(cluster.marker(), marker);
    assert_ne!(token(&both[0], cluster.now), token(&both[1], cluster.now));
}

#[test]
fn a_lock_is_counted_on_from_when_its_renewal_was_sent() {
    let mut cluster = Cluster::new(STANDARD_CAPACITY);
    let mut one = [contender("a lock", 1)];
    until(&mut cluster, &mut one, holds);
    let [one] = &mut one;
    let Next::Wait(longest) = one.next(cluster.now) else { panic!("it was renewed just now") };
    cluster.pass(longest);
    let Next::Ask(question) = one.next(cluster.now) else { panic!("it is to be renewed") };
    let sent = cluster.now;
    cluster.delay = Duration::from_secs(3);
    carry(&mut cluster, one, &question, Fate::Answered);
    let LockStatus::Held(held) = one.stand(cluster.now) else { panic!("it was renewed") };
    assert_eq!((held.since, held.until), (sent, sent + SPAN / 100 * 98));
    assert_eq!(cluster.now, sent + cluster.delay);

    // An answer that comes when the time is over does not bring the lock back.
    let Next::Ask(question) = one.next(cluster.now) else { panic!("it is late") };
    cluster.delay = Duration::from_secs(8);
    carry(&mut cluster, one, &question, Fate::Answered);
    assert_eq!(one.stand(cluster.now), LockStatus::Lost(LossReason::Silence));
}

#[test]
fn a_full_store_refuses_a_place_and_is_asked_again() {
    let mut cluster = Cluster::new(Capacity { keys: 3, bytes: 1000 });
    ["a", "b", "c"].into_iter().for_each(|key| cluster.set(key));
    let mut one = [contender("a lock", 1)];
    let refused = LockStatus::Refused(Refusal::TooManyKeys);
    until(&mut cluster, &mut one, |stand| *stand == refused);
    ["a", "b"].into_iter().for_each(|key| cluster.delete(key));
    until(&mut cluster, &mut one, holds);
}

#[test]
fn a_name_can_be_a_key() {
    let is_valid = |name: &str| Contender::new(name, "", 0, SPAN).is_some();
    let long = "n".repeat(128);
    assert!(is_valid("a") && is_valid("a/b c") && is_valid(&long));
    assert!(!is_valid("") && !is_valid("a\0b") && !is_valid(&format!("{long}n")));
}

#[test]
fn a_question_that_fails_is_not_repeated_at_once() {
    let mut one = contender("a lock", 1);
    let mut now = Duration::from_secs(100);
    for _ in 0..10 {
        assert!(matches!(one.next(now), Next::Ask(_)));
        one.take(Err(Trouble::Unanswered), now, now);
        let Next::Wait(longest) = one.next(now) else { panic!("it asks at once") };
        now += longest;
    }
}

#[test]
fn a_span_is_from_1_to_60_seconds() {
    let span =
        |seconds| super::LockOptions::new().span(Duration::from_secs(seconds)).span.as_secs();
    assert_eq!([0, 1, 20, 60, 61].map(span), [1, 1, 20, 60, 60]);
}
