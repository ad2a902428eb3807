//! `check` and `stop` at the prompt.

use super::*;

#[test]
fn a_stopped_leader_hands_over_before_it_ends() {
    let (mut cluster, nodes) = cluster(&[]);
    answer(&mut cluster, "check", "ok: node ");
    assert!(cluster.output.ends_with(" in term 1, 2 of 2 others follow\n"), "{}", cluster.output);
    let stopped = answer(&mut cluster, "stop leader", "stopped node ");
    let (old, new) = (subject(&stopped), leader(&stopped));
    assert!(old != new && !stopped.contains("killed"), "{stopped}");
    assert!(has_ended(nodes[place(old)]));
    let without = format!("1 of 2 others follow; without {old}");
    assert!(answer(&mut cluster, "check", "ok: node ").ends_with(&without));
    answer(
        &mut cluster,
        &format!("restart {old}"),
        &format!("restarted node {old}: it takes part"),
    );
    assert!(answer(&mut cluster, "check", "ok: node ").ends_with("2 of 2 others follow"));
}

#[test]
fn what_is_wrong_stands_on_standard_error() {
    let (mut cluster, nodes) = cluster(&[]);
    answer(&mut cluster, "pause 2", "paused node 2");
    // It does not wait for `resume`.
    answer(&mut cluster, "stop 2", "stopped node 2; ");
    assert!(has_ended(nodes[1]));
    cluster.send("stop 2");
    cluster.expect_error("refused: node 2 is down; restart 2 starts it; nothing happened\n");
    answer(&mut cluster, "partition 1", "cut: 1 | 2,3; ");
    cluster.send("check");
    cluster.expect_error(
        "failed: no node can lead: of 3 voters, 2 must reach each other, and 1 can\n",
    );
    cluster.send("quit");
    assert_eq!(cluster.status().code(), Some(1));
    assert!(cluster.errors().ends_with("\nerror: the script has failed at line 3\n"));
}
