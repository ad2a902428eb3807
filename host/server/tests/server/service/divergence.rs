//! Members whose states differ.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Pool {
    workers: HashMap<u32, HashSet<u32>>,
    /// Counts the digests of this member.
    #[serde(skip)]
    digests: Arc<AtomicUsize>,
}

#[derive(Serialize, Deserialize)]
enum Change {
    Hire(u32),
    DismissAny,
}

impl Service for Pool {
    const NAME: &str = "pool";
    type Command = Change;
    type Response = ();

    fn apply(&mut self, change: Change) {
        match change {
            Change::Hire(count) => {
                self.workers.extend((0..count).map(|id| (id, (0..20).collect())));
            }
            Change::DismissAny => {
                let first: Vec<u32> = self.workers.keys().take(20).copied().collect();
                self.workers.retain(|id, _| !first.contains(id));
            }
        }
    }

    fn digest(&self) -> u64 {
        self.digests.fetch_add(1, Ordering::Relaxed);
        coracle_server::service::digest(self)
    }
}

#[test]
fn the_order_of_a_map_raises_the_alarm_only_if_apply_depends_on_it() {
    let site = Site::new::<3>();
    let nodes = [1, 2, 3].map(|id| site.member::<Pool>(id).compare_every(OFTEN).start().unwrap());
    let is_raised =
        |node: &ServiceHandle<Pool>| warnings(node.status().wait().unwrap()).contains(&"diverged");
    let digests = |node: &ServiceHandle<Pool>| {
        node.read(|pool| pool.digests.load(Ordering::Relaxed)).wait().unwrap()
    };
    nodes[0].command(Change::Hire(50)).wait().unwrap();
    // A later round begins only once an earlier one has compared.
    let before = nodes.each_ref().map(digests);
    until("two rounds", || {
        nodes[0].command(Change::Hire(0)).wait().unwrap();
        assert!(!nodes.iter().any(is_raised));
        nodes.iter().zip(before).all(|(node, before)| digests(node) >= before + 2)
    });
    nodes[0].command(Change::DismissAny).wait().unwrap();
    until("all raise the alarm", || nodes.iter().all(is_raised));
    assert!(warnings(site.session().status(0).unwrap()).contains(&"diverged"), "clients see it");
    nodes[0].command(Change::Hire(50)).wait().unwrap();
    until("all clear it", || !nodes.iter().any(is_raised));
}

#[test]
fn a_leader_names_the_plain_machine_that_differs() {
    type Compare = fn(Server<Sum>) -> Server<Sum>;
    let ways: [Compare; 2] =
        [|it| it.compare_snapshots(OFTEN), |it| it.compare_digests(OFTEN, |sum| sum.sum)];
    for compare in ways {
        let site = Site::new::<3>();
        let member = |id, step| compare(site.place(Server::new(Sum { sum: 0, step }), id));
        let nodes = [member(1, 0), member(2, 0).never_lead(), member(3, 1).never_lead()]
            .map(|member| member.start().unwrap());
        let diverged = || nodes.each_ref().map(|it| it.status().unwrap().diverged_from);
        // The state never stands still.
        until("nodes 1 and 3 name each other", || {
            nodes[0].command(&1).unwrap();
            diverged().map(|id| id.map(|id| id.0)) == [Some(3), None, Some(1)]
        });
    }
}

#[test]
fn two_builds_with_the_same_fields_are_compared_whatever_their_data() {
    #[derive(Clone, Default, Serialize, Deserialize)]
    struct Limit<const MIN: u8>(Option<u8>);
    impl<const MIN: u8> Service for Limit<MIN> {
        const NAME: &str = "limit";
        type Command = u8;
        type Response = ();
        fn apply(&mut self, limit: u8) {
            self.0 = (limit >= MIN).then_some(limit);
        }
    }
    let site = Site::new::<2>();
    let one = site.member::<Limit<0>>(1).compare_every(OFTEN).start().unwrap();
    let _two = site.member::<Limit<1>>(2).compare_every(OFTEN).start().unwrap();
    one.command(0).wait().unwrap();
    let is_raised = |place| warnings(site.session().status(place).unwrap()).contains(&"diverged");
    until("both raise the alarm", || is_raised(0) && is_raised(1));
}

/// Tags in a collection `C`. `DIGEST` selects what its digest covers, and a `SKEW` changes `apply`.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Tags<C, const DIGEST: u8 = 0, const SKEW: u32 = 0> {
    tags: C,
    sum: u32,
}

impl<C, const DIGEST: u8, const SKEW: u32> Service for Tags<C, DIGEST, SKEW>
where
    C: Clone + Extend<u32> + Serialize + serde::de::DeserializeOwned + Send + 'static,
{
    const NAME: &str = "tags";
    type Command = u32;
    type Response = ();

    fn apply(&mut self, tag: u32) {
        self.tags.extend([tag]);
        self.sum += tag + SKEW;
    }

    fn digest(&self) -> u64 {
        TAG_DIGESTS.fetch_add(1, Ordering::Relaxed);
        match DIGEST {
            0 => coracle_server::service::digest(self),
            // All of these are zero for the initial state.
            factor => u64::from(self.sum) * u64::from(factor),
        }
    }
}

static TAG_DIGESTS: AtomicUsize = AtomicUsize::new(0);

/// Whether two builds raise the alarm within some rounds, or at all if that is expected.
fn diverge<Old, New>(is_expected: bool) -> bool
where
    Old: Service<Command = u32> + Default,
    New: Service<Command = u32> + Default,
{
    let site = Site::new::<2>();
    let old = site.member::<Old>(1).compare_every(OFTEN).start().unwrap();
    let _new = site.member::<New>(2).compare_every(OFTEN).start().unwrap();
    let is_raised = |place| warnings(site.session().status(place).unwrap()).contains(&"diverged");
    (1..20).rev().for_each(|tag| _ = old.command(tag).wait().unwrap());
    let (before, mut has_diverged) = (TAG_DIGESTS.load(Ordering::Relaxed), false);
    until("enough rounds", || {
        old.command(1).wait().unwrap();
        has_diverged = is_raised(0) || is_raised(1);
        has_diverged || !is_expected && TAG_DIGESTS.load(Ordering::Relaxed) >= before + 16
    });
    has_diverged
}

#[test]
fn another_kind_of_set_or_another_digest_raises_no_alarm_but_another_state_does() {
    type Hashed<const DIGEST: u8 = 0, const SKEW: u32 = 0> = Tags<HashSet<u32>, DIGEST, SKEW>;
    let alarms = [
        diverge::<Hashed, Tags<BTreeSet<u32>>>(false),
        diverge::<Hashed, Hashed<1>>(false),
        diverge::<Hashed<1>, Hashed<2>>(false),
        diverge::<Tags<Vec<u32>>, Tags<std::collections::BinaryHeap<u32>>>(false),
        diverge::<Hashed, Hashed<0, 1>>(true),
        diverge::<Hashed<1>, Hashed<1, 1>>(true),
    ];
    assert_eq!(alarms, [false, false, false, false, true, true]);
}

const OFTEN: Duration = Duration::from_millis(50);
