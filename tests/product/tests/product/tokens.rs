//! Commands with an unknown outcome that another client resumes.

use coracle_product::Sim;
use coracle_server::decode_token;
use coracle_store::{Change, direct};

use crate::{FOREVER, get, trio};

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
