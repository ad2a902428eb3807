//! Mistakes in functions that run on the member's thread.

use std::sync::mpsc::channel;

use super::*;

#[test]
fn blocking_in_a_callback_fails_at_once() {
    let site = Site::new::<1>();
    let node = site.place(Server::new(Sum::default()), 1).start().unwrap();
    let (inner, (tell, told)) = (node.clone(), channel());
    let mut tell = Some(tell);
    node.watch(move |_| {
        if let Some(tell) = tell.take() {
            let failures = [inner.command(&1).err(), inner.query(&()).err(), inner.view().err()];
            tell.send((failures, inner.wait().is_err())).unwrap();
        }
    });
    let (failures, has_wait_failed) = told.recv_timeout(PATIENCE).unwrap();
    for failure in failures {
        assert!(refusal::<()>(Err(failure.unwrap())).contains("the member's own thread"));
    }
    assert!(has_wait_failed);
    assert_eq!(node.command(&5), Ok(5), "the refused command has had no effect");
    node.stop().unwrap();
}

#[test]
fn a_service_command_that_a_callback_waits_for_continues() {
    let site = Site::new::<1>();
    let [node] = site.start::<Jobs, 1>();
    let inner = node.clone();
    let waited = node.read(move |_| inner.command(push(1)).wait()).wait().unwrap();
    assert!(matches!(waited, Err(Failure::Unknown(why)) if why.to_string().contains("own thread")));
    assert_eq!(node.command(Command::Take).wait(), Ok(Some(json!(1))));
}

#[test]
fn a_panic_in_a_read_fails_only_that_read() {
    let site = Site::new::<1>();
    let [node] = site.start::<Jobs, 1>();
    let why = refusal(node.read(|jobs| jobs.queue[7].clone()).wait());
    assert!(why.starts_with("the read has panicked: index out of bounds"), "{why}");
    assert_eq!(node.command(push(1)).wait(), Ok(None));
}
