//! Clients, members and directories of other state machines.

use coracle::{Change, LogSize, NodeId, RoleName, Sizes};
use coracle_server::internal::address::encode;

use super::*;

/// Has the same types as `Jobs`.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Mail(Jobs);

impl Service for Mail {
    const NAME: &str = "mail";
    type Command = Command;
    type Response = Option<Value>;

    fn apply(&mut self, command: Command) -> Option<Value> {
        self.0.apply(command)
    }
}

#[test]
fn only_clients_with_the_name_reach_a_machine_and_operators_need_none() {
    let site = Site::new::<2>();
    let nodes =
        [1, 2].map(|id| site.place(Server::new(Sum::default()).name("sum"), id).start().unwrap());
    assert_eq!(nodes.each_ref().map(|node| node.command(&1).unwrap()), [1, 2]);
    let mut unnamed = site.session();
    let why =
        "the cluster runs the service \"sum\", and this client is for an unnamed state machine";
    assert!(refusal(unnamed.change::<u64>([5])).starts_with(why));
    assert!(refusal(unnamed.query(&(), |_| Some(()))).starts_with(why));
    let why = refusal(site.session().named("other").change::<u64>([5]));
    assert!(why.ends_with("this client is for the service \"other\""), "{why}");
    assert_eq!(site.session().named("sum").change::<u64>([5]).unwrap().1, 7);

    assert_eq!(unnamed.report().unwrap().peers.len(), 1);
    assert_eq!(unnamed.members().unwrap().members.len(), 2);
    unnamed.transfer(None).unwrap();
}

#[test]
fn a_remote_is_refused_by_other_services_and_by_unnamed_machines() {
    let (named, unnamed) = (Site::new::<1>(), Site::new::<1>());
    let [mail] = named.start::<Mail, 1>();
    let _sum = unnamed.place(Server::new(Sum::default()), 1).start().unwrap();
    let why = |site: &Site| {
        refusal(Remote::<Jobs>::connect(site.list()).unwrap().command(push(1)).wait())
    };
    assert_eq!(
        why(&named),
        "the cluster runs the service \"mail\", and this client is for the service \"jobs\""
    );
    assert!(why(&unnamed).starts_with("the cluster runs an unnamed state machine"));
    assert_eq!(mail.read(|mail| mail.0.queue.len()).wait(), Ok(0));
}

#[test]
fn nodes_of_different_machines_form_no_cluster() {
    let site = Site::new::<3>();
    let brief = Duration::from_secs(2);
    let jobs = site.member::<Jobs>(1).patience(brief).first_start().start().unwrap();
    let mail = site.member::<Mail>(2).first_start().start().unwrap();
    let sum = site.place(Server::new(Sum::default()), 3).first_start().start().unwrap();
    assert!(refusal(jobs.command(push(1)).wait()).contains("no leader is known"));
    let roles =
        [jobs.status().wait(), mail.status().wait(), sum.status()].map(|it| it.unwrap().role);
    assert_eq!(roles, [RoleName::Blank; 3]);
}

#[test]
fn a_node_of_another_machine_neither_joins_nor_is_added() {
    let (site, [port]) = (Site::new::<1>(), ports());
    let [jobs] = site.start::<Jobs, 1>();
    jobs.command(push(1)).wait().unwrap();
    let address = loopback(port).to_string();
    let mail = || Server::service(Mail::default()).id(2).listen(&address).memory();
    let sum = || Server::new(Sum::default()).id(2).listen(&address).memory();
    let why = mail().join(site.list(), false).start().unwrap_err().to_string();
    assert!(why.contains("runs the service \"jobs\", and this node the service \"mail\""), "{why}");
    let why = sum().join(site.list(), false).start().unwrap_err().to_string();
    assert!(why.contains("and this node an unnamed state machine"), "{why}");

    let waiting = sum().wait_to_be_added().start().unwrap();
    assert!(refusal(jobs.add_member(&address, false).wait()).starts_with("node 2 runs an unnamed"));
    let (member, address) = (waiting.status().unwrap().member, encode(loopback(port)));
    let sizes = Sizes { datagram: 1200, log: LogSize::new(16 << 20, 1 << 19) };
    refusal(site.session().change_members(Change::Add { member, sizes, address, is_voter: false }));
    assert_eq!(jobs.view().wait().unwrap().members.len(), 1);
}

#[test]
fn a_witness_needs_no_name() {
    let site = Site::new::<3>();
    let _witness = site.place(Server::witness(), 3).start().unwrap();
    let nodes = site.start::<Jobs, 2>();
    nodes[0].command(push(1)).wait().unwrap();
    let NodeId(leader) = nodes[0].view().wait().unwrap().leader.unwrap();
    nodes[leader as usize - 1].handle().kill();
    let remote = Remote::<Jobs>::with_session(site.session()).unwrap();
    assert_eq!(remote.command(Command::Take).wait(), Ok(Some(json!(1))));
}

#[test]
fn a_directory_of_another_service_is_refused_and_stays_usable() {
    let site = Site::new::<1>();
    let [jobs] = site.start::<Jobs, 1>();
    // The second one follows the entry that names the service.
    jobs.command(push(1)).wait().unwrap();
    jobs.command(push(2)).wait().unwrap();
    jobs.stop().unwrap();
    // The name is in the first snapshot, or else in the log.
    let why = site.member::<Mail>(1).start().and_then(|mail| mail.wait()).unwrap_err().to_string();
    assert_eq!(why, "its data belongs to the service \"jobs\", not to \"mail\"");
    let [jobs] = site.start::<Jobs, 1>();
    assert_eq!(jobs.read(|jobs| jobs.queue.len()).wait(), Ok(2));
}

#[test]
fn a_name_has_1_to_64_bytes() {
    let site = Site::new::<1>();
    let start =
        |length| site.place(Server::new(Sum::default()).name(&"n".repeat(length)), 1).start();
    for length in [0, 65] {
        assert!(start(length).unwrap_err().to_string().ends_with("must have 1 to 64 bytes"));
    }
    assert_eq!(start(64).unwrap().command(&1), Ok(1));
}
