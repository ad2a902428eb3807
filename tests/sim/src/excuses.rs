//! All that this simulator excuses or avoids. `tests/sim/EXCUSES.md` is generated from this list.

crate::excuses! {
    "The core's simulator";

    // Data that may be gone for good.
    LOST_MAJORITY:
        "no node loses its data, or starts from a wrong directory, unless every configuration \
         keeps a majority and no node is down",
        "the only copy may be gone";
    HALTED_CLUSTER:
        "without disks, a majority does lose its data in some runs. A node must then report that \
         it has halted, the operator gives the data up, and the history is not checked for \
         linearizability",
        "a new epoch forgets the old one";
    WITNESSED_COPY:
        "a server keeps its disk, and does not fail for good, if no other has all that a witness \
         has seen. Runs with witnesses have no wrong directories",
        "no other server can get the witness's vote";
    LAST_FOUNDER:
        "the last founder with data keeps its disk. A witness or an empty log counts only if the \
         cluster cannot grow",
        "blank founders form a second cluster, and a node that knows no later member follows them";
    FIRST_CONFIGURATION:
        "no founder loses its disk while the first configuration is in flight, unless a majority \
         has stored the epoch",
        "it may hold the only copy";
    RECRUIT_DISK:
        "a recruit keeps its disk",
        "it may be promoted after the loss, and is then a voter that never votes";
    EARLY_LOSS:
        "on slow links, runs that aim at disks lose none before the first commit",
        "an epoch whose only log is lost is found dead only if answers come within eight election \
         timeouts";
    RESTORED_LEADER:
        "no leader's disk is rolled back",
        "**safety is at stake**: it may replace entries of its own term, even committed ones";
    HIDDEN_ROLLBACK:
        "a follower's disk is rolled back only after the faults, within the leader's term, and \
         with no acknowledgement in flight. It need not be noticed once the term has ended",
        "**safety is at stake**: only that leader can prove the rollback, and otherwise votes and \
         committed entries may be forgotten";
    LEASE_CLOCKS:
        "beside read leases no clock stops, or drifts beyond its bound. Beside expiry none is \
         more than 1 % fast",
        "**safety is at stake**: leases and expiry assume that";

    // The cluster is meant to wait.
    COPIES:
        "`--copies` is lowered if servers may be missing or hung",
        "the option asks the cluster to refuse writes";
    DIVIDED_START:
        "two first starts of which neither has a majority, and nodes that are bound to the \
         losing one of two",
        "`--first-start` accepts that risk";
    AWAITED_LEVEL:
        "a client may still wait at the end if the disk of an upgraded member hangs for good",
        "a level needs every member's answer";
    REFUSED_LEVEL:
        "a command of a new level may take effect although it was refused",
        "a duplicate may arrive once all members support it";
    REMOVED_BOARD:
        "a removed board that has been elected may stop with an error",
        "it campaigns until its removal is known to be committed, and may be lent later entries";
    REMOVED_OLD_PROGRAM:
        "an old program that was removed may stop with an error. None is added once the level \
         has risen",
        "it may receive an entry that it cannot apply";
    SPENT_RESERVE:
        "a log stays full if leaders that died before committing have used its whole reserve, \
         and the members are no longer the founders",
        "[nothing can be committed safely](../../docs/design/protocol.md#reserved-log-space). It \
         takes a dying leader for each of up to a quarter of the log's entries";

    // What is not required after the faults.
    NEEDED_DISK:
        "no disk hangs or fills up for good before the cluster has formed, or while a listed \
         incarnation is gone",
        "forming needs every node, and a new incarnation has no vote yet";
    EVICTED_CLIENT:
        "a client may still wait at the end if tables are tiny",
        "others keep evicting its session";
    OPERATED_STRANGER:
        "in runs with an operator, a node that has lost its disk or missed the first start need \
         never become a member",
        "the operator may have removed it, and makes no requests after the faults";
    UNGROWN_CLUSTER:
        "founders keep their disks if the cluster has not outgrown them after 30 requests",
        "the leader may refuse a node for its sizes";
    OUTRUN_SNAPSHOT:
        "where narrow links drop any chunk after the faults, or commands are larger than the log, \
         a recruit is promoted only when the load ends, and founders get more time to rejoin",
        "commands wait for a snapshot only for a bounded time";
    HUNG_INSTALL:
        "with a window of one datagram or less, commands may wait long for a follower that hangs \
         while it installs a snapshot",
        "the wait is bounded by the duration of the transfer";
    LIGHTER_LOAD:
        "the load is lower where links are slow or snapshots large, or a quota of one chunk meets \
         long commands or a tiny log. Under load and on slow links, no window is below 4 KiB",
        "the log must hold what arrives during a transfer";
    FAST_DISKS:
        "after the faults, a write takes at most a twentieth of an election timeout",
        "timeouts must be well above the duration of a round of votes";
    SEALED_CUT:
        "in runs with one failure at a time, the adversary replays nothing across a cut",
        "the link would flap, which is more than one failure";

    // More time, always within a bound.
    SLOW_LINKS:
        "on slow links, twice the time for a sealed election and beside a single failure, and \
         three times that for a recruit's vote",
        "handshakes, elections and snapshots take several round trips";
    DEPOSED_LEADER:
        "up to three more waits for a leader if one was just lost",
        "a late datagram or jitter can depose it, and a leader hands over if its disk hangs or after a change of the members";
    SPLIT_VOTE:
        "one more election after a split vote on slow links, or as the faults end",
        "yielding cannot rule it out";
    OLD_ADDRESS:
        "the time for an election starts again at each late datagram from a member's old address",
        "it keeps that address in use";
    PATIENT_CANDIDATE:
        "a candidate whose own vote was slow may wait 24 election timeouts for a hung voter",
        "it expects the other disks to be as slow";
    PATIENT_LEADER:
        "more time for a leader whose disk hangs to hand over, after slow writes or on slow links",
        "it expects its writes to be slow";
    CATCHING_UP:
        "more time while a transfer or a member makes progress, a recruit gains on the leader, or \
         a node waits for a member slot",
        "a link that reorders lets only a datagram or two per round trip take effect";
    TOURING_CLIENT:
        "more time for clients on slow or sealed links, or while a transfer makes progress",
        "a client tries one server after another, each with a handshake";
}
