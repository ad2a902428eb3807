//! Why a plain state machine's command is refused.

use std::marker::PhantomData;

use coracle::{Era, Ticks};
use serde::de::DeserializeOwned;

use super::*;

/// Takes commands of any type, all of level 2.
struct Leveled<C>(Era, PhantomData<C>);

impl<C: Serialize + DeserializeOwned + 'static> StateMachine for Leveled<C> {
    type Command<'a> = C;
    type Response = ();
    type Query = ();
    type Answer<'a> = ();

    fn apply(&mut self, _: C) {}

    fn query(&self, (): &()) {}

    fn snapshot<K: Sink>(&self, _: &mut K) -> Result<(), Full> {
        Ok(())
    }

    fn restore<K: Source>(&mut self, _: &mut K) -> Result<(), BadSnapshot> {
        Ok(())
    }

    fn era(&self) -> Option<&Era> {
        Some(&self.0)
    }

    fn era_mut(&mut self) -> Option<&mut Era> {
        Some(&mut self.0)
    }

    fn level_of(_: &C) -> Option<u8> {
        Some(2)
    }
}

fn knowing<C: Serialize + DeserializeOwned + Send + 'static>(level: u8) -> Server<Leveled<C>> {
    Server::new(Leveled(Era::new(level, Ticks(1000)), PhantomData))
}

#[test]
fn a_command_that_postcard_cannot_decode_says_so() {
    let site = Site::new::<1>();
    let node = site.place(knowing::<Command>(2), 1).start().unwrap();
    for command in [Command::Take, push(json!({"a": 1}))] {
        let why = refusal(node.command(&command));
        assert!(why.starts_with("the command cannot be sent (it needs a self-describing"), "{why}");
    }
}

#[test]
fn a_command_of_too_high_a_level_says_so() {
    let site = Site::new::<2>();
    let new = site.place(knowing::<u8>(2), 1).start().unwrap();
    let _old = site.place(knowing::<u8>(1), 2).never_lead().start().unwrap();
    let why = new.command(&7).unwrap_err().why();
    assert!(why.starts_with("the command has level 2, and either some member does not"), "{why}");
    let why = site.session().change::<()>([7]).unwrap_err().why();
    assert!(why.contains("commands of level 2, and node 2 has not said that it knows"), "{why}");
}
