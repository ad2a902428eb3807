use serde::Deserialize;

use super::*;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Applied(u8);

#[derive(Serialize, Deserialize)]
struct Old {
    weight: f32,
}

#[derive(Serialize, Deserialize)]
struct New {
    weight: f64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tag: Option<u8>,
}

impl Service for Applied {
    const NAME: &str = "applied";
    type Command = Old;
    type Response = ();

    fn apply(&mut self, _: Old) {
        self.0 += 1;
    }
}

#[test]
fn only_a_command_of_the_earlier_version_may_lose_what_it_always_could() {
    let mut replica = Replica::new(Applied::default());
    let mut apply = |bytes: &[u8]| replica.apply_command(0, bytes).map(drop);
    let earlier = |tag| rmp_serde::to_vec_named(&New { weight: 0.1, tag }).unwrap();
    let current = encoding::encode_command(&New { weight: 0.1, tag: None }).unwrap().bytes;
    assert_eq!(apply(&earlier(None)), Ok(()));
    assert!(apply(&earlier(Some(1))).unwrap_err().contains("unknown field `tag`"));
    assert!(apply(&current).unwrap_err().contains("a value in `weight` would change"));
    assert_eq!(replica.state.0, 1);
    let warning =
        "drops data from a command that coracle 0.1.0 wrote: a value in `weight` would change";
    assert_eq!(Vec::from_iter(replica.warnings), [warning]);
}
