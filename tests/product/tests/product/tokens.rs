//! Commands with an unknown outcome that another client resumes.

use coracle_product::Sim;
use coracle_server::internal::{HandleInternals, Submission, Submitted};
use coracle_server::{Failure, decode_token};
use coracle_store::Change;
use coracle_store::internal::direct;

use crate::{FOREVER, get, hand_to, trio};

#[test]
fn the_issuer_of_a_token_and_its_resumer_can_both_write_again() {
    Sim::test(|sim| {
        trio(sim);
        let (mut issuer, mut resumer) = (sim.client(&[1, 2, 3]), sim.client(&[1, 2, 3]));
        issuer.change(&Change::new().set("key", "second")).unwrap();
        (1..=3).for_each(|id| sim.hang_disk(id, FOREVER));
        assert!(issuer.change(&Change::new().set("key", "third")).unwrap_err().is_unknown());
        sim.heal();
        let ticket = decode_token(&issuer.token().unwrap()).unwrap();
        let (_, (entry, response)) = resumer.session().resume(&ticket).unwrap();
        direct::applied(entry, response).unwrap();
        issuer.change(&Change::new().set("issuer", "wrote")).unwrap();
        resumer.change(&Change::new().set("resumer", "wrote")).unwrap();
        for (key, value) in [("key", "third"), ("issuer", "wrote"), ("resumer", "wrote")] {
            assert_eq!(get(sim, 1, key).as_deref(), Some(value), "{key}");
        }
    });
}

#[test]
fn a_command_through_a_member_that_ends_gets_a_token_or_a_refusal() {
    Sim::test(|sim| {
        trio(sim);
        hand_to(sim, 1);
        let member = sim.handle(2).unwrap();
        let submit = || {
            let command = direct::encode_raise();
            let (sender, outcome) = std::sync::mpsc::channel();
            member.submit(Submission::new(command)).then(move |it| sender.send(it).unwrap());
            outcome
        };
        // The first command opens a session.
        let first = submit();
        sim.serve_handles(2);
        sim.until("it is applied", || first.try_recv().is_ok());
        sim.cut_one_way(1, 2);
        let sent = submit();
        sim.serve_handles(2);
        let queued = submit();
        sim.kill(2);
        assert!(matches!(sent.try_recv(), Ok(Ok(Submitted::Unknown { token: Some(_), .. }))));
        for unsent in [queued, submit()] {
            assert!(matches!(unsent.try_recv(), Ok(Err(Failure::Refused(_)))));
        }
    });
}
