//! Machines change their addresses, and others take them over, as with DHCP or containers.

use std::rc::Rc;

use coracle::NodeId;

use super::Run;

/// A member keeps its directory and gets another address.
pub(super) fn relocate(run: &Rc<Run>) {
    if !run.plan.spec.has_disk {
        return;
    }
    let id = run.pick(&run.members());
    run.set_healthy(false);
    run.sim.stop(id);
    run.sim.relocate(id);
    run.sim.start(id);
    run.set_healthy(true);
    let own = coracle_server::address::encode(run.sim.address(id));
    run.persist_for(3 * run.plan.bound(), "listing a new address", || {
        let listed = run.sim.members_at(run.sim.leader().ok_or("nobody leads")?);
        let is_there = listed.iter().any(|it| it.member.id == NodeId(id) && it.address == own);
        if is_there || listed.len() == 1 { Ok(()) } else { Err("the old one is listed") }
    });
}
