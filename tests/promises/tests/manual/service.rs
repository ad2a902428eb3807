//! `docs/embed/service.md`.

mod upgrade;

use std::collections::VecDeque;
use std::error::Error;
use std::time::Duration;

use coracle_server::{Failure, Reason, Remote, Server, Service, ServiceHandle, service};
use coracle_udp::waiting::until;
use serde::{Deserialize, Serialize};

use crate::{free_address, free_members};

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct Jobs {
    waiting: VecDeque<String>,
}

#[derive(Debug, Serialize, Deserialize)]
enum Command {
    Push { job: String },
    Take,
}

impl Service for Jobs {
    const NAME: &str = "jobs";
    type Command = Command;
    type Response = Option<String>;

    fn apply(&mut self, command: Command) -> Option<String> {
        match command {
            Command::Push { job } => self.waiting.push_back(job),
            Command::Take => return self.waiting.pop_front(),
        }
        None
    }
}

#[test]
fn three_members_serve_a_client_and_a_fourth_joins() -> Result<(), Box<dyn Error>> {
    let (folder, members) = (tempfile::tempdir()?, free_members(3));
    let data = |id: u32| format!("{}/{id}", folder.path().display());
    let serve =
        |id| Server::service(Jobs::default()).id(id).members(&members).data_dir(data(id)).start();
    let nodes = [serve(1)?, serve(2)?, serve(3)?];
    assert_eq!(Remote::<Jobs>::connect(&members)?.command(push("mail")).wait()?, None);

    let server = Server::service(Jobs::default()).id(4).listen(free_address()).join(&members, true);
    let fourth = server.data_dir(data(4)).start()?;
    until("it has caught up", || fourth.read_local(|jobs| jobs.waiting.len()).wait().unwrap() == 1);
    assert_eq!(fourth.command(Command::Take).wait()?.as_deref(), Some("mail"));

    until("it is a learner", || nodes[0].set_voter(4, false).wait().is_ok());
    until("node 2 leads", || {
        _ = nodes[0].transfer(Some(2)).wait();
        nodes[0].leader_change(None).wait().unwrap() == Some(2)
    });
    until("it is removed", || nodes[0].remove_member(4).wait().is_ok());
    fourth.wait()?;
    assert!(nodes[0].add_member("no address", true).wait().is_err());

    let [first, _second, third] = nodes;
    third.stop()?;
    until("it is down", || first.members_down().wait().unwrap() == [3]);
    Ok(())
}

#[tokio::test]
async fn a_slow_member_has_the_operations_of_the_table() -> Result<(), Box<dyn Error>> {
    let server = Server::service(Jobs::default()).slow().id(1).members(free_members(1)).memory();
    let node: ServiceHandle<Jobs> = server.patience(Duration::from_secs(30)).start()?;
    let front = node.wait_until(|jobs| jobs.waiting.front().cloned());
    node.command(push("mail")).await?;
    assert_eq!(front.await?, "mail");
    assert_eq!(node.read(|jobs| jobs.waiting.len()).await?, 1);
    assert_eq!(node.read(Jobs::clone).await?.waiting, ["mail"]);
    assert_eq!(node.while_leading(|| async { 7 }).await?, 7);
    node.leadership().await?;
    node.status().await?;

    let failure = node.command(push(&"x".repeat(2 << 20))).await.unwrap_err();
    assert!(matches!(failure, Failure::Refused(_)) && !matches!(failure, Failure::Unknown(_)));
    assert_eq!(advice(&failure), "fix the program");
    node.clone().stop()?;
    assert_eq!(advice(&node.command(Command::Take).await.unwrap_err()), "use another member");
    Ok(())
}

fn advice(failure: &Failure) -> &'static str {
    match failure.reason() {
        Reason::Timeout | Reason::SessionLost => "try again later",
        Reason::NotUnderstood => "finish the upgrade",
        Reason::Ended => "use another member",
        Reason::TooLong | Reason::Unencodable | Reason::BadResponse | Reason::OtherService => {
            "fix the program"
        }
        _ => "read the message",
    }
}

#[test]
fn a_command_with_an_unknown_outcome_is_retried() -> Result<(), Box<dyn Error>> {
    let (folder, members) = (tempfile::tempdir()?, free_members(2));
    let serve = |id: u32| {
        let server = Server::service(Jobs::default()).id(id).members(&members);
        server.data_dir(folder.path().join(id.to_string())).patience(Duration::from_secs(2)).start()
    };
    let (first, second) = (serve(1)?, serve(2)?);
    until("it has switched", || first.upgrade().wait().is_ok());
    until("it has a session", || first.command(Command::Take).wait().is_ok());
    assert!(first.status().wait()?.has_wide_sessions);
    second.stop()?;
    let failure = first.command(push("mail")).wait().unwrap_err();
    assert!(failure.can_retry(), "{failure}");

    let second = serve(2)?;
    until("it is answered", || first.retry(&failure).wait() == Ok(None));
    until("the other member answers", || second.handle().retry(&failure).wait().is_ok());
    assert_eq!(Remote::<Jobs>::connect(&members)?.retry(&failure).wait()?, None);
    assert_eq!(second.read(|jobs| jobs.waiting.len()).wait()?, 1);
    Ok(())
}

#[test]
fn a_survivor_recovers_alone() -> Result<(), Box<dyn Error>> {
    let (folder, members) = (tempfile::tempdir()?, free_members(2));
    let data = |id: u32| folder.path().join(id.to_string());
    let server = |id| Server::service(Jobs::default()).id(id).data_dir(data(id));
    let nodes = [server(1).members(&members).start()?, server(2).members(&members).start()?];
    nodes[0].command(push("mail")).wait()?;
    until("both have a snapshot", || nodes[0].compact().wait().is_ok());
    nodes.into_iter().try_for_each(|node| node.stop().map(drop))?;

    service::recover(data(1), Jobs::default())?;
    let node = server(1).members(free_members(1)).start()?;
    assert_eq!(node.command(Command::Take).wait()?.as_deref(), Some("mail"));
    Ok(())
}

#[test]
fn the_members_agree() {
    coracle_testing::Simulation::new(Jobs::default, |random, _jobs| match random.percent(60) {
        true => Command::Push { job: format!("job {}", random.below(100)) },
        false => Command::Take,
    })
    .equality(coracle_testing::equality!(Jobs))
    .invariant(|jobs| assert!(jobs.waiting.iter().all(|job| job.starts_with("job"))))
    .run();
}

#[test]
fn the_members_agree_over_udp() -> Result<(), Box<dyn Error>> {
    let cluster = coracle_testing::UdpCluster::service(3, Jobs::default)?;
    cluster.command(push("mail"))?;
    Remote::<Jobs>::connect(cluster.relay().members())?.command(push("print")).wait()?;
    assert_eq!(cluster.read_agreed(|jobs| jobs.waiting.len()), 2);
    Ok(())
}

fn push(job: &str) -> Command {
    Command::Push { job: job.into() }
}
