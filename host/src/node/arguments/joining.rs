//! Membership options of a node: the address it advertises, its priority, and how it joins a running
//! cluster.

use clap::Args;
use coracle_server::{Server, ThreadMachine};

/// Membership options.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Membership")]
pub struct JoiningArguments {
    /// Address at which other nodes can reach this one [default: --listen; for a wildcard such as
    /// 0.0.0.0, the address in --config or the source address towards the other nodes]
    #[arg(
        long,
        value_name = "HOST:PORT",
        value_parser = clap::builder::NonEmptyStringValueParser::new()
    )]
    advertise: Option<String>,
    /// Leader preference from 0 to 100; lower values wait longer before campaigning
    #[arg(
        long,
        value_name = "N",
        default_value_t = 100,
        value_parser = clap::value_parser!(u8).range(0..=100)
    )]
    priority: u8,
    /// Lead only while no other server can; for a slow or distant server
    ///
    /// It gets the priority 0. If it is elected, it hands over to the first other server that is
    /// ready and lacks this option.
    #[arg(long)]
    never_lead: bool,
    /// Join a running cluster through these members; keep this option at every later start
    ///
    /// It is ignored while the node has its directory. A node that lost its directory rejoins;
    /// without this option it could start an empty cluster of its own.
    #[arg(long, value_name = "HOST:PORT,...", conflicts_with_all = ["port", "peers"])]
    join: Option<String>,
    /// Join as a learner, which receives the committed entries but does not vote
    #[arg(long, requires = "join")]
    learner: bool,
    /// Wait for `coracle member add` or `coracle member replace`; keep this option at every later
    /// start
    #[arg(long, conflicts_with = "join")]
    wait_to_be_added: bool,
}

impl JoiningArguments {
    /// Whether the node gets the member list from a running cluster.
    pub const fn joins_cluster(&self) -> bool {
        self.join.is_some()
    }

    /// The value of `--join`.
    pub fn joined(&self) -> Option<&str> {
        self.join.as_deref()
    }

    /// The value of `--advertise`.
    pub fn advertised(&self) -> Option<&str> {
        self.advertise.as_deref()
    }

    /// Applies these options.
    pub fn apply<M: ThreadMachine>(&self, server: Server<M>) -> Server<M> {
        let server = server.priority(self.priority);
        let server = if self.never_lead { server.never_lead() } else { server };
        match &self.join {
            Some(members) => server.join(members, !self.learner),
            None if self.wait_to_be_added => server.wait_to_be_added(),
            None => server,
        }
    }
}
