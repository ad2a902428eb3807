//! Serves the node's integer over HTTP.

use std::io::{self, ErrorKind, Write as _};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use coracle::StateMachine as _;
use coracle_http::Gateway;
use coracle_http::internal::integer::{self, Changed, Integer, Waiting};
use coracle_machines::store::{Command, Query, Response};
use coracle_server::internal::Roster;
use coracle_server::{Failure, Report};
use num_bigint::BigInt;

use super::{BIND_LIMIT, Member};
use crate::text::commands::{Encoded, IntegerLine, decode, parse_integer_line, refusal, value};

/// Serves this port until the gateway is dropped. As with the node's UDP port, binding is retried,
/// because an exiting process may still hold it.
///
/// # Errors
/// If the port stays in use.
pub fn serve(port: u16, member: &Member, roster: &Roster, init: &BigInt) -> io::Result<Gateway> {
    let integer: Arc<dyn Integer> = Arc::new(Replica(member.clone()));
    let deadline = Instant::now() + BIND_LIMIT;
    let gateway = loop {
        match integer::serve(port, Arc::clone(&integer)) {
            Err(error) if error.kind() == ErrorKind::AddrInUse && Instant::now() < deadline => {
                thread::sleep(PAUSE);
            }
            served => break served?,
        }
    };
    let (id, address) = (roster.id, gateway.address());
    // A script may have closed its standard output.
    let _printed = writeln!(
        io::stdout(),
        "* start node {id} with init value {init}\n* HTTP at http://{address}/"
    );
    Ok(gateway)
}

/// The local replica of the integer.
struct Replica(Member);

impl Integer for Replica {
    fn change(&self, verb: &'static str, operand: &str) -> Result<Waiting<Changed>, String> {
        let line = parse_integer_line(&format!("{verb} {operand}"));
        let IntegerLine::Change(Encoded(bytes)) = line.map_err(|error| error.to_string())? else {
            return Err("this command changes nothing".to_owned());
        };
        let command: Command<'_> = decode(&bytes).ok_or("the command cannot be decoded")?;
        let pending = self.0.begin_command(&command);
        Ok(Box::pin(async {
            Ok(match pending.await? {
                Response::Refused(why) => Changed::TooLarge(refusal(why)),
                _ => Changed::Done,
            })
        }))
    }

    fn value(&self) -> Waiting<String> {
        let pending = self.0.begin_read(|machine| value(&machine.query(&Query::Integer)));
        let mismatch = || Failure::refused("the answer does not match the query");
        Box::pin(async move { Ok(pending.await?.ok_or_else(mismatch)?.to_string()) })
    }

    fn status(&self) -> Waiting<String> {
        let pending = self.0.begin_status();
        Box::pin(async { Ok(format!("{}\n", Report::new(pending.await?, Vec::new()))) })
    }
}

const PAUSE: Duration = Duration::from_millis(50);
