//! Help texts for a node's counters.

/// The help text of a counter, or a generic one.
pub fn help(name: &str) -> &'static str {
    let known = HELP.iter().find(|(known, _)| *known == name);
    known.map_or("A counter of coracle status.", |(_, help)| help)
}

const HELP: [(&str, &str); 43] = [
    ("undecodable", "Datagrams dropped: of another format or version, or damaged."),
    ("unknown_sender", "Datagrams dropped: the sender is not a known node."),
    ("misdirected", "Datagrams dropped: meant for another cluster, node, incarnation or epoch."),
    ("stale", "Messages dropped: of an earlier term, round or request than the present one."),
    ("impossible", "Messages dropped: well-formed, but no correct node sends them."),
    ("other_ids", "Nodes that answered with another list of ids."),
    ("pre_elections", "Pre-vote rounds that the node started."),
    ("elections", "Elections that the node started."),
    ("leaderships", "Elections that the node won."),
    ("epochs_lost", "Times that all others confirmed that the epoch is dead."),
    ("quorums_lost", "Leaderships given up because no majority answered."),
    ("votes_granted", "Votes granted to other nodes."),
    ("heartbeats", "Rounds of heartbeats sent."),
    ("retransmissions", "Appends sent again because no answer came in time."),
    ("repeats", "Appends that also repeated the entries before theirs."),
    ("mismatches", "Appends refused because the entry before them was missing."),
    ("truncations", "Times that entries in conflict with those of a leader were removed."),
    ("log_full", "Entries refused because the log was full."),
    ("too_large", "Commands refused because they fit no datagram."),
    ("compactions", "Times that the applied part of the log was dropped."),
    ("too_far_behind", "Times that a follower needed entries that are no longer kept."),
    ("snapshots_saved", "Snapshots taken and kept."),
    ("snapshots_refused", "Snapshots that did not fit the storage."),
    ("snapshots_sent", "Snapshots that the node began to send to followers."),
    ("transfers_cut_short", "Times that a new snapshot replaced what a follower was being sent."),
    ("transfers_awaited", "Times that a new snapshot waited for a follower."),
    ("snapshots_unwanted", "Refusals of followers that have no room for a snapshot."),
    ("chunks_sent", "Pieces of snapshots sent."),
    ("chunks_taken", "Pieces of snapshots received and kept."),
    ("snapshots_installed", "Snapshots of a leader that have replaced the state of the node."),
    ("snapshots_damaged", "Snapshots that arrived damaged, or were read damaged from the disk."),
    ("snapshots_too_large", "Pieces of snapshots refused because there is no room for the whole."),
    ("changes", "Changes of the members begun."),
    ("transfers", "Transfers of leadership begun."),
    ("transfers_failed", "Transfers of leadership that took too long."),
    ("lease_reads", "Reads, or batches of them, that a lease spared a round of messages."),
    ("read_rounds", "Rounds of messages that confirmed a leader for reads."),
    ("reads_failed", "Reads that failed because the leader was lost."),
    ("late_receipts", "Writes finished for entries that were replaced meanwhile."),
    ("busy", "Requests of clients refused because a table was full."),
    ("sessions_evicted", "Sessions of clients closed to make room."),
    ("sessions_expired", "Requests of sessions that are no longer known."),
    ("duplicates", "Commands that arrived again after they had taken effect."),
];

#[cfg(test)]
mod tests {
    use coracle::Counters;

    use super::*;

    #[test]
    fn every_counter_has_a_line() {
        let names: Vec<_> = Counters::default().iter().map(|(name, _)| name).collect();
        let known: Vec<_> = HELP.iter().map(|(name, _)| *name).collect();
        assert_eq!(names, known);
    }
}
