//! Clusters and directories with members of the latest release, which `tests/run` builds.

mod ledger;
mod stock;

use std::io::{BufRead, BufReader, Write};
use std::process::{self, Child, Stdio};

use super::snapshots::{LOG_BYTES, LOG_ENTRIES};
use super::*;
use ledger::Ledger;
use stock::{Order, Stock};

/// The next version of `Stock`.
#[derive(Clone, Default, Serialize, Deserialize)]
struct NewStock {
    total: u64,
    nested: Option<Option<u8>>,
    #[serde(default)]
    cleared: u64,
}

#[derive(Serialize, Deserialize)]
enum NewOrder {
    Add(u32),
    Clear,
    Set(Option<Option<u8>>),
}

impl Service for NewStock {
    const NAME: &str = "stock";
    type Command = NewOrder;
    type Response = (u64, Option<Option<u8>>);

    fn apply(&mut self, order: NewOrder) -> Self::Response {
        match order {
            NewOrder::Add(more) => self.total += u64::from(more),
            NewOrder::Clear => self.cleared += std::mem::take(&mut self.total),
            NewOrder::Set(nested) => self.nested = nested,
        }
        (self.total, self.nested)
    }
}

/// A process of the latest release, which stops when this is dropped.
struct Earlier(Child);

impl Earlier {
    fn start(kind: &str, site: &Site, id: u32) -> Self {
        let program = std::env::var("CORACLE_EARLIER_MEMBER").expect("run by tests/run");
        let mut command = process::Command::new(program);
        command.args([kind, &id.to_string(), &site.list()]).arg(site.path().join(id.to_string()));
        Self(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap())
    }

    fn ask(&mut self, line: &str) -> String {
        writeln!(self.0.stdin.as_ref().unwrap(), "{line}").unwrap();
        BufReader::new(self.0.stdout.as_mut().unwrap()).lines().next().unwrap().unwrap()
    }
}

impl Drop for Earlier {
    fn drop(&mut self) {
        self.0.wait().unwrap();
    }
}

fn current<S: Service + Default>(site: &Site, id: u32) -> ServiceHandle<S> {
    let member = site.member::<S>(id).log(LOG_BYTES, LOG_ENTRIES);
    member.compare_every(Duration::from_millis(50)).start().unwrap()
}

#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn a_service_is_upgraded_and_rolled_back_one_member_at_a_time() {
    let site = Site::new::<3>();
    let [mut one, mut two, three] = [1, 2, 3].map(|id| Earlier::start("stock", &site, id));
    assert_eq!(one.ask("500"), "Ok((500, None))");
    drop(three);
    (0..2 * LOG_ENTRIES).for_each(|_| _ = one.ask("0"));
    // It needs an earlier member's snapshot.
    let three = current::<NewStock>(&site, 3);
    assert_eq!(three.read(|it| it.total).wait(), Ok(500));
    for (leader, total) in [(1, 502), (3, 504)] {
        lead(&three, leader);
        assert_eq!(three.command(NewOrder::Add(1)).wait(), Ok((total - 1, None)));
        assert_eq!(two.ask("1"), format!("Ok(({total}, None))"));
        for order in [NewOrder::Clear, NewOrder::Add(70_000), NewOrder::Set(Some(None))] {
            let failure = three.command(order).wait().unwrap_err();
            assert_eq!(failure.reason(), Reason::NotUnderstood, "{failure}");
        }
    }
    drop(two);
    compact(&three, || NewOrder::Add(0));
    // It needs the snapshot of a current leader, which has a new field.
    lead(&three, 3);
    let mut two = Earlier::start("stock", &site, 2);
    assert_eq!(two.ask("read"), "Ok(504)");

    drop(one);
    let one = current::<NewStock>(&site, 1);
    assert_eq!(one.command(NewOrder::Add(1)).wait(), Ok((505, None)));
    drop(two);
    let two = current::<NewStock>(&site, 2);
    compact(&two, || NewOrder::Add(0));

    let mut back = Vec::new();
    for (id, node) in (1..).zip([one, two, three]) {
        node.stop().unwrap();
        back.push(Earlier::start("stock", &site, id));
        assert_eq!(back.last_mut().unwrap().ask("1"), format!("Ok(({}, None))", 505 + id));
    }
}

#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn a_service_switches_to_wide_sessions_once_all_members_are_upgraded() {
    let site = Site::new::<3>();
    let [mut one, two, three] = [1, 2, 3].map(|id| Earlier::start("stock", &site, id));
    assert_eq!(one.ask("1"), "Ok((1, None))");
    let (remote, mut total) = (Remote::<Stock>::connect(site.list()).unwrap(), 1);
    let mut add_many = || {
        let pending: Vec<_> = (0..20).map(|_| remote.command(Order::Add(1))).collect();
        for response in pending {
            total += 1;
            assert_eq!(response.wait(), Ok((total, None)));
        }
    };
    let replace = |earlier: Earlier, id| {
        drop(earlier);
        let node = current::<Stock>(&site, id);
        node.read(|_| ()).wait().unwrap();
        node
    };
    add_many();
    let (_three, two) = (replace(three, 3), replace(two, 2));
    let why = two.upgrade().wait().unwrap_err().to_string();
    assert_eq!(why, "refused: node 1 runs 0.1.3: upgrade it first; nothing happened");
    add_many();

    let one = replace(one, 1);
    assert!(!one.status().wait().unwrap().has_wide_sessions);
    (0..2).for_each(|_| two.upgrade().wait().unwrap());
    let sessions =
        || two.read(|_| ()).wait().and(two.status().wait()).unwrap().limits.sessions.used;
    let before = sessions();
    until("the remote has opened a wide session", || {
        add_many();
        sessions() > before
    });
    assert_eq!(one.command(Order::Add(1)).wait(), Ok((total + 1, None)));
    assert!(one.status().wait().unwrap().has_wide_sessions);
}

#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn members_of_both_versions_compare_their_states() {
    let site = Site::new::<2>();
    let (_one, two) = (Earlier::start("stock", &site, 1), current::<Stock>(&site, 2));
    let is_raised = |place| warnings(site.session().status(place).unwrap()).contains(&"diverged");
    two.command(Order::Add(1)).wait().unwrap();
    lead(&two, 2);
    assert!(!is_raised(0) && !is_raised(1));
    two.command(Order::Skew).wait().unwrap();
    until("both raise the alarm", || is_raised(0) && is_raised(1));
    lead(&two, 1);
    two.stop().unwrap();
    let _two = site.member::<Stock>(2).log(LOG_BYTES, LOG_ENTRIES).never_lead().start().unwrap();
    until("the follower raises it again", || is_raised(1));
}

#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn a_database_is_upgraded_and_rolled_back_and_each_version_imports_from_the_other() {
    let site = Site::new::<3>();
    let directory = |id: u32| site.path().join(id.to_string());
    let earlier = |id| Earlier::start("ledger", &site, id);
    let current = |id| {
        let member = Server::database(Ledger::open).id(id).members(site.list());
        member.data_dir(directory(id)).log(LOG_BYTES, LOG_ENTRIES).patience(PATIENCE).start()
    };
    let [mut one, two, three] = [1, 2, 3].map(earlier);
    assert_eq!(one.ask("500"), "Ok(500)");
    (0..2 * LOG_ENTRIES).for_each(|_| _ = one.ask("0"));
    assert_eq!(one.ask("compact"), "Ok(())");
    // After a restart, no log reaches back to the first entry.
    drop((one, two, three));
    let [mut one, two] = [1, 2].map(earlier);
    assert_eq!(one.ask("1"), "Ok(501)");

    std::fs::remove_dir_all(directory(3)).unwrap();
    let three = current(3).unwrap();
    let read = || three.read().wait().map(|it| (it.total(), it.is_imported));
    until("it has imported an earlier member's rows", || read() == Ok((501, true)));
    let leads = || three.view().wait().unwrap().leads();
    until("it leads", || leads() || three.transfer(Some(3)).wait().is_ok() && leads());
    assert_eq!(one.ask("1"), "Ok(502)");

    drop(two);
    std::fs::remove_dir_all(directory(2)).unwrap();
    let mut two = earlier(2);
    until("it has imported a current leader's rows", || two.ask("read") == "Ok((502, true))");
    until("it votes", || {
        three.view().wait().unwrap().members.iter().all(|it| it.part == coracle::Part::Voter)
    });

    drop(one);
    let one = current(1).unwrap();
    assert_eq!(one.command(1).wait(), Ok(503));
    let mut back = Vec::new();
    for (id, node, total) in [(1, one, 504), (3, three, 505)] {
        node.stop().unwrap();
        back.push(earlier(id));
        assert_eq!(back.last_mut().unwrap().ask("1"), format!("Ok({total})"));
    }
}
