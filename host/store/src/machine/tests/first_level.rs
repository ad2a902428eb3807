//! Before level 2 a store is a `Machine`, byte for byte.

use coracle::StateMachine;
use coracle_machines::{
    Command as OldCommand, Integer, Machine, Number, Query as OldQuery, Slot,
    store::{Command, Query},
};
use proptest::prelude::*;

use super::{Store, encoded, snapshot};
use crate::machine::Key;
use crate::{INIT_BYTES, STANDARD_CAPACITY};

type Old = Machine<Box<[u8]>, Box<[Slot]>, 512, INIT_BYTES>;

/// The same machine as nodes of earlier versions have it, and a store.
struct Both {
    old: Old,
    new: Store,
}

impl Both {
    fn new() -> Self {
        let init = Number::new(Integer::new(true, &[7; 2000])).unwrap();
        let memory = vec![0; 64 << 20].into_boxed_slice();
        let old = Old::new(memory, vec![Slot::EMPTY; 1 << 16].into_boxed_slice(), init);
        Self { old, new: Store::new(init, STANDARD_CAPACITY) }
    }

    /// Hands the bytes of a command to both, and gives back the response.
    fn apply(&mut self, command: &OldCommand<'_>) -> Vec<u8> {
        let bytes = encoded(command);
        let new: Command<'_> = postcard::from_bytes(&bytes).unwrap();
        assert_eq!(encoded(&new), bytes);
        assert_eq!(Store::level_of(&new), Some(1));
        let response = encoded(&self.old.apply(*command));
        assert_eq!(encoded(&self.new.apply(new)), response, "{command:?}");
        response
    }

    fn ask(&self, query: &OldQuery) {
        let new: Query<Key> = postcard::from_bytes(&encoded(query)).unwrap();
        assert_eq!(encoded(&new), encoded(query));
        assert_eq!(encoded(&self.new.query(&new)), encoded(&self.old.query(query)));
    }

    fn compare(&self) {
        let old = snapshot(&self.old);
        // As a whole they would be printed.
        assert!(snapshot(&self.new) == old);
        let mut restored = super::new();
        restored.restore(&mut old.as_slice()).unwrap();
        assert!(snapshot(&restored) == old);
        assert_eq!(restored.used_bytes(), self.new.used_bytes());
    }

    fn set(&mut self, key: &[u8], value: &[u8]) -> Vec<u8> {
        self.apply(&OldCommand::Set { key, value })
    }
}

#[derive(Clone, Debug)]
enum Step {
    Integer(u8, bool, Vec<u8>),
    Sum(i64, i64),
    Set(Vec<u8>, usize),
    Delete(Vec<u8>),
    Ask(Vec<u8>),
}

fn key() -> impl Strategy<Value = Vec<u8>> {
    let short = prop::collection::vec(0..3_u8, 0..4);
    let long = (62..67_usize).prop_map(|length| vec![1; length]);
    prop_oneof![9 => short, 1 => long]
}

fn step() -> impl Strategy<Value = Step> {
    let length = prop_oneof![0..9_usize, 958..963_usize];
    let magnitude = prop_oneof![0..3_usize, 250..260_usize, 510..514_usize];
    let integer = (0..3_u8, any::<bool>(), magnitude, 1..=255_u8);
    prop_oneof![
        2 => integer.prop_map(|(operation, negative, length, byte)| {
            Step::Integer(operation, negative, vec![byte; length])
        }),
        1 => any::<(i64, i64)>().prop_map(|(left, right)| Step::Sum(left, right)),
        6 => (key(), length).prop_map(|(key, length)| Step::Set(key, length)),
        3 => key().prop_map(Step::Delete),
        2 => key().prop_map(Step::Ask),
    ]
}

proptest! {
    #![proptest_config(crate::seeded(24))]

    #[test]
    fn a_store_of_level_1_has_the_bytes_of_a_machine(
        steps in prop::collection::vec(step(), 1..120),
    ) {
        let mut both = Both::new();
        for (number, step) in (0..).zip(steps) {
            match &step {
                Step::Integer(operation, negative, magnitude) => {
                    let operand = Integer::new(*negative, magnitude);
                    both.apply(&match operation {
                        0 => OldCommand::Add(operand),
                        1 => OldCommand::Sub(operand),
                        _ => OldCommand::Mul(operand),
                    });
                    both.ask(&OldQuery::Integer);
                }
                Step::Sum(left, right) => {
                    both.apply(&OldCommand::Sum(*left, *right));
                }
                Step::Set(key, length) => {
                    both.set(key, &vec![number; *length]);
                }
                Step::Delete(key) => {
                    both.apply(&OldCommand::Delete { key });
                }
                Step::Ask(key) => {
                    if let Ok(key) = coracle_machines::Key::from_slice(key) {
                        both.ask(&OldQuery::Get(key));
                    }
                }
            }
        }
        both.compare();
    }
}

#[test]
fn a_full_store_of_level_1_refuses_what_a_machine_refuses() {
    let mut both = Both::new();
    let done = both.set(b"", b"");
    for number in 0..(1 << 16) - 1_u32 {
        assert_eq!(both.set(&number.to_be_bytes(), b""), done);
    }
    let refused = both.set(b"one more", b"");
    assert_ne!(refused, done);
    assert_ne!(both.set(b"one more", &[0; 961]), refused);
    assert_eq!(both.set(&[0; 4], b"longer"), done);
    let mut kept = 0;
    for number in 0..(1 << 16) - 1_u32 {
        if both.set(&number.to_be_bytes(), &[1; 960]) != done {
            break;
        }
        kept += 1;
    }
    assert!((50_000..(1 << 16) - 1).contains(&kept));
    // The last bytes, one after the other.
    for length in 1..960 {
        both.set(b"", &vec![2; length]);
    }
    assert_eq!(both.set(&[0; 4], &[3; 960]), done);
    assert_ne!(both.set(b"one more", &[0; 960]), done);
    both.compare();
}
