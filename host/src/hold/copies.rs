//! Whether the nodes' `--copies` rules out a failover.

use std::time::Duration;

use coracle_server::{Failure, Session};

/// The value of `--copies`, if no lock can be taken once one server is down. A server below level 3
/// applies `--copies` to locks too.
///
/// # Errors
/// When the cluster does not answer.
pub fn needs_all_servers(session: &mut Session) -> Result<Option<u8>, Failure> {
    session.limit(LIMIT);
    let list = session.members()?;
    let witnesses = list.members.iter().filter(|member| member.is_witness()).count();
    if witnesses == 0 {
        return Ok(None);
    }
    let servers = list
        .members
        .iter()
        .filter(|member| member.part.is_in_new_half() && !member.is_witness())
        .count();
    // Any server may lead next.
    let statuses = session.statuses(LIMIT)?;
    let below_level_3 =
        statuses.iter().filter(|status| status.upgrade.is_none_or(|it| it.known < 3));
    let copies = below_level_3.map(|status| status.least_copies).max();
    Ok(copies.filter(|copies| *copies > 1 && usize::from(*copies) >= servers))
}

const LIMIT: Duration = Duration::from_secs(1);
