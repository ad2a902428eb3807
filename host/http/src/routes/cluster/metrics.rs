//! `/metrics`: the node's state, for dashboards and alerts.

use std::collections::BTreeMap;

use coracle::{Condition, Gauge, PeerStatus, ProgressStatus, RoleName, Status};
use coracle_server::internal::{Counted, Refusals, accepted_keys};
use coracle_server::{Report, Versions, Warning};

use super::contents::Contents;
use super::counters::help;
use super::exposition::{Page, Seconds};
use super::process;
use crate::expiry::Expiry;

/// Renders the metrics. Without a report from the node, only those of the process remain.
pub fn page(
    report: Option<&Report>,
    traffic: Option<Counted>,
    refused: Option<u64>,
    contents: Option<&Contents>,
    versions: &Versions,
    expiry: Option<Expiry>,
) -> String {
    let mut page = Page::default();
    page.info(
        "coracle_build_info",
        "The version of the program.",
        &[("version", &env!("CARGO_PKG_VERSION"))],
    );
    let answers = u8::from(report.is_some());
    page.gauge("coracle_node_answers", "Whether the node answers at once.", answers);
    if let Some(report) = report {
        write_node(&mut page, report);
        write_log(&mut page, &report.status);
        write_limits(&mut page, &report.status);
        write_storage(&mut page, &report.status);
        write_upgrade(&mut page, &report.status);
        write_peers(&mut page, report);
        for (name, count) in report.status.counters.iter() {
            page.counter(&format!("coracle_{name}_total"), help(name), count);
        }
    }
    if let Some(counted) = traffic {
        write_traffic(&mut page, &counted);
    }
    if let Some(refused) = refused {
        let help = "Requests that were refused because the node was overloaded.";
        page.counter("coracle_refused_requests_total", help, refused);
    }
    if let Some(contents) = contents {
        contents.write(&mut page);
    }
    let versions: Vec<_> =
        versions.iter().map(|(id, it)| (id.to_string(), it.to_string())).collect();
    let labels = versions.iter().map(|(id, version)| [("member", id), ("version", version)]);
    page.infos("coracle_member_version_info", "The version that a member runs.", labels);
    if let Some(Expiry(seconds)) = expiry {
        let help = "When the first certificate of the HTTPS chain expires, in seconds since 1970.";
        page.gauge("coracle_certificate_expiry_timestamp_seconds", help, seconds);
    }
    process::write(&mut page);
    page.finish()
}

fn write_node(page: &mut Page, report: &Report) {
    let Status { member, epoch, role, condition, term, leader, .. } = report.status;
    page.info(
        "coracle_node_info",
        "The node, its incarnation and its epoch.",
        &[("id", &member.id), ("incarnation", &member.incarnation), ("epoch", &epoch)],
    );
    let roles = ROLES.map(|of| (of, u8::from(of == role)));
    page.gauges(("coracle_role", "1 for the present role of the node."), "role", roles);
    let conditions = CONDITIONS.map(|of| (of, u8::from(of == condition)));
    let help = "1 for what keeps the node from taking part, or for ready.";
    page.gauges(("coracle_condition", help), "condition", conditions);
    page.gauge("coracle_term", "The present term.", term);
    let known = u8::from(leader.is_some());
    page.gauge("coracle_leader_known", "Whether the node leads or follows a leader.", known);
    if let Some(leader) = leader {
        page.gauge("coracle_leader_id", "The id of the leader.", leader);
    }
    let present = report.warnings();
    let is_present = |kind| u8::from(present.iter().any(|warning| warning.kind == kind));
    let warnings = Warning::kinds().iter().map(|kind| (*kind, is_present(*kind)));
    page.gauges(
        ("coracle_warning", "1 while coracle status has a warning of this kind."),
        "kind",
        warnings,
    );
}

fn write_log(page: &mut Page, status: &Status) {
    let first = status.base.index.next();
    page.gauge("coracle_commit_index", "The last entry known to be committed.", status.commit);
    page.gauge("coracle_applied_index", "The last entry applied.", status.applied);
    page.gauge("coracle_durable_index", "The last entry known to be stored.", status.durable);
    page.gauge("coracle_log_first_index", "The first entry in the log.", first);
    page.gauge("coracle_log_last_index", "The last entry in the log.", status.last.index);
    page.gauge("coracle_log_used_bytes", "Bytes of the log in use.", status.log_bytes);
    page.gauge("coracle_log_capacity_bytes", "Capacity of the log in bytes.", status.log_capacity);
    let uncommitted = status.limits.uncommitted_bytes;
    let help = "Bytes of entries not known to be committed.";
    page.gauge("coracle_log_uncommitted_bytes", help, uncommitted);
}

fn write_limits(page: &mut Page, status: &Status) {
    let limits = &status.limits;
    for (name, what, Gauge { used, bound }) in [
        ("log_entries", "Entries in the log", limits.log_entries),
        ("members", "Members of the cluster", limits.members),
        ("sessions", "Open sessions of clients", limits.sessions),
        ("pending_requests", "Requests of clients under way", limits.pending),
    ] {
        page.gauge(&format!("coracle_{name}"), &format!("{what}."), used);
        let help = format!("{what}: the capacity.");
        page.gauge(&format!("coracle_{name}_limit"), &help, bound);
    }
}

fn write_storage(page: &mut Page, status: &Status) {
    let (stored, full) = (u8::from(status.is_durable), u8::from(status.is_full));
    page.gauge("coracle_storage_durable", "Whether the node stores its state.", stored);
    page.gauge(
        "coracle_storage_full",
        "Whether the node refuses commands for lack of space.",
        full,
    );
    for (name, help, span) in [
        ("storage_full", "How long the node has been out of space.", status.full_for),
        ("storage_unwritten", "Age of the oldest write under way.", status.unwritten_for),
        ("leaderless", "How long no leader has been known.", status.leaderless_for),
    ] {
        page.gauge(&format!("coracle_{name}_seconds"), help, Seconds(span.0));
    }
    let help = "The name of the key that seals datagrams; 0 if they are not sealed.";
    page.gauge("coracle_key", help, status.key);
    let keys = accepted_keys(status).into_iter().flatten().map(|key| (key, 1));
    let help = "1 for each key that the node accepts; the key 0 stands for unsealed datagrams.";
    page.gauges(("coracle_key_accepted", help), "key", keys);
    let refused = Refusals::of(status).map_or(0, |it| it.count);
    let help = "TLS certificates of clients that were refused.";
    page.counter("coracle_refused_certificates_total", help, refused);
}

fn write_upgrade(page: &mut Page, status: &Status) {
    if let Some(upgrade) = status.upgrade {
        page.gauge("coracle_level", "The level of commands in use.", upgrade.level);
        page.gauge("coracle_level_known", "The latest level that the node knows.", upgrade.known);
    }
    let is_witness = u8::from(status.is_witness);
    page.gauge("coracle_witness", "Whether the node votes without data.", is_witness);
    if let Some(copies) = status.copies {
        page.gauge("coracle_copies", "Servers that hold new commands.", copies);
    }
}

/// Writes whether peers answer and, on a leader, their replication progress.
fn write_peers(page: &mut Page, report: &Report) {
    // An incarnation that is being replaced has the same id as the one that replaces it.
    let mut peers: BTreeMap<u32, &PeerStatus> = BTreeMap::new();
    for peer in &report.peers {
        let known = peers.entry(peer.member.id.0).or_insert(peer);
        if silence(peer) < silence(known) {
            *known = peer;
        }
    }
    let answered = peers.iter().map(|(id, peer)| (id, u8::from(peer.has_answered)));
    let help = "Whether another node has answered this one. Followers need not ask each other.";
    page.gauges(("coracle_peer_answered", help), "peer", answered);
    let followers: Vec<(u32, ProgressStatus)> =
        peers.iter().filter_map(|(id, peer)| Some((*id, peer.progress?))).collect();
    let last = report.status.last.index.0;
    let holds_data = |id: u32| report.witnesses.iter().all(|witness| witness.0 != id);
    let lags = followers.iter().filter(|(id, _)| holds_data(*id));
    let lags = lags.map(|(id, progress)| (id, last.saturating_sub(progress.matched.0)));
    let help = "Entries of the leader that a follower has not confirmed.";
    page.gauges(("coracle_follower_lag_entries", help), "peer", lags);
    let silences = followers.iter().map(|(id, progress)| (id, Seconds(progress.silent_for.0)));
    let help = "Time since the leader last heard a follower.";
    page.gauges(("coracle_follower_silent_seconds", help), "peer", silences);
    let trips = followers.iter().filter_map(|(id, it)| Some((id, Seconds(it.round_trip?.0))));
    let help = "Smoothed round trip between the leader and a follower.";
    page.gauges(("coracle_follower_round_trip_seconds", help), "peer", trips);
    let in_flight = followers.iter().map(|(id, progress)| (id, progress.in_flight_bytes));
    let help = "Bytes sent to a follower and not confirmed yet.";
    page.gauges(("coracle_follower_in_flight_bytes", help), "peer", in_flight);
}

fn silence(peer: &PeerStatus) -> u64 {
    peer.progress.map_or(u64::MAX, |progress| progress.silent_for.0)
}

fn write_traffic(page: &mut Page, counted: &Counted) {
    for (name, help, count) in [
        ("datagrams_sent", "Datagrams sent.", counted.sent),
        ("datagrams_sent_bytes", "Bytes of datagrams sent.", counted.sent_bytes),
        ("datagrams_received", "Datagrams received.", counted.received),
        ("datagrams_received_bytes", "Bytes of datagrams received.", counted.received_bytes),
        ("loop_waits", "Times that the node had nothing left to do, and waited.", counted.waits),
        ("syncs", "Times that files were synced.", counted.syncs),
    ] {
        page.counter(&format!("coracle_{name}_total"), help, count);
    }
    let help =
        "The longest that the node was busy without a break, in the last one to two minutes.";
    page.gauge("coracle_longest_turn_seconds", help, Seconds(counted.longest_turn_micros));
    let help = "The most processor time that the node used without a break, in that period.";
    page.gauge("coracle_longest_turn_cpu_seconds", help, Seconds(counted.longest_turn_cpu_micros));
}

const ROLES: [RoleName; 5] = [
    RoleName::Blank,
    RoleName::Follower,
    RoleName::PreCandidate,
    RoleName::Candidate,
    RoleName::Leader,
];
const CONDITIONS: [Condition; 5] = [
    Condition::Blank,
    Condition::CatchingUp,
    Condition::Ready,
    Condition::Hopeless,
    Condition::Halted,
];
