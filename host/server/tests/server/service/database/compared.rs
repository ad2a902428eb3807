//! Members compare the effects of their commands, and on request their whole contents.

use super::mistakes::{Disk, Journal, New, Old, pay, run};
use super::*;

type Node = DatabaseHandle<Journal<Old>>;

fn start(site: &Site, disks: &[Disk; 3], id: u32) -> Node {
    run(site, id, &disks[id as usize - 1]).unwrap()
}

fn has_alarm(node: &Node) -> bool {
    node.status().wait().unwrap().diverged_from.is_some()
}

#[test]
fn another_response_raises_an_alarm_that_only_a_replacement_ends() {
    let (site, disks) = (Site::new::<3>(), <[Disk; 3]>::default());
    let [one, two, three] = [1, 2, 3].map(|id| start(&site, &disks, id));
    disks[2].lock().unwrap().noise = 1;
    one.command(pay()).wait().unwrap();
    until("it raises the alarm", || has_alarm(&three));

    three.stop().unwrap();
    disks[2].lock().unwrap().noise = 0;
    let three = start(&site, &disks, 3);
    one.command(pay()).wait().unwrap();
    until("it raises the alarm again", || has_alarm(&three));

    one.compact().wait().unwrap();
    three.stop().unwrap();
    fs::remove_dir_all(directory(&site, 3)).unwrap();
    *disks[2].lock().unwrap() = Default::default();
    let nodes = [one, two, start(&site, &disks, 3)];
    nodes[2].command(pay()).wait().unwrap();
    nodes[2].read().wait().unwrap();
    until("all alarms end", || !nodes.iter().any(has_alarm));

    // It continues the hash that came with the export.
    disks[2].lock().unwrap().noise = 1;
    nodes[0].command(pay()).wait().unwrap();
    until("the new member is compared", || has_alarm(&nodes[2]));
}

#[test]
fn a_new_build_keeps_the_alarm_until_the_contents_are_equal() {
    let (site, disks) = (Site::new::<3>(), <[Disk; 3]>::default());
    let nodes = [1, 2, 3].map(|id| start(&site, &disks, id));
    let leader = nodes[0].leader_change(None).wait().unwrap().unwrap();
    let wrong = leader as usize % 3;
    disks[wrong].lock().unwrap().noise = 1;
    nodes[0].command(pay()).wait().unwrap();
    until("it raises the alarm", || has_alarm(&nodes[wrong]));
    disks[wrong].lock().unwrap().noise = 0;
    nodes[wrong].command(pay()).wait().unwrap();
    // A member that executed this command only with the new build could not be compared.
    nodes.iter().for_each(|node| _ = node.read().wait().unwrap());
    drop(nodes);

    let nodes =
        [1, 2, 3].map(|id| run::<New, 1, false>(&site, id, &disks[id as usize - 1]).unwrap());
    let has_alarm = |place: usize| nodes[place].status().wait().unwrap().diverged_from.is_some();
    until("it raises the alarm again", || has_alarm(wrong));
    // These begin the hash again, and the members compare it many times.
    for _ in 0..40 {
        nodes[0].command(New::Pay("ann".to_owned())).wait().unwrap();
        thread::sleep(Duration::from_millis(100));
    }
    assert!(has_alarm(wrong));
    assert_eq!(nodes[0].compare().wait(), Ok(vec![]));
    until("all alarms end", || !(0..3).any(has_alarm));
}

#[test]
fn a_comparison_under_load_finds_only_the_member_that_was_edited() {
    let (site, disks) = (Site::new::<3>(), <[Disk; 3]>::default());
    let nodes = [1, 2, 3].map(|id| start(&site, &disks, id));
    nodes[0].command(pay()).wait().unwrap();
    let commands = Vec::from_iter((0..500).map(|_| nodes[0].command(pay())));
    assert_eq!(nodes[1].compare().wait(), Ok(vec![]));
    commands.into_iter().for_each(|command| _ = command.wait().unwrap());
    assert!(!nodes.iter().any(has_alarm));

    nodes[1].read().wait().unwrap();
    let original = std::mem::take(&mut disks[1].lock().unwrap().rows[0]);
    assert_eq!(nodes[0].compare().wait(), Ok(vec![2]));
    until("it raises the alarm", || has_alarm(&nodes[1]));
    disks[1].lock().unwrap().rows[0] = original;
    assert_eq!(nodes[0].compare().wait(), Ok(vec![]));
    until("all alarms end", || !nodes.iter().any(has_alarm));

    let [one, _two, three] = nodes;
    three.stop().unwrap();
    assert!(
        refusal(one.compare().wait()).contains("node 3 cannot be compared: it does not answer")
    );
}
