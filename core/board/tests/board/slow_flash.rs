//! Erases that take far longer than the servers' election timeout.

use coracle_board::Rating;

use crate::cluster::Cluster;
use crate::field;

/// The longest erases of the Pico and the Nucleo, in milliseconds.
const ERASE_TIMES: [u64; 2] = [400, 4000];

#[test]
fn no_failover_waits_for_an_erase() {
    for erase_time in ERASE_TIMES {
        let mut cluster = Cluster::formed();
        cluster.erase_time = erase_time;
        for round in 0..20 {
            if round % 8 == 0 {
                cluster.reset_board();
            }
            cluster.pass(1500 + erase_time);
            let (erases, began) = (cluster.erases(), cluster.now());
            let stopped = cluster.elect_another();
            cluster.commit();
            assert_eq!(cluster.erases(), erases, "round {round}");
            assert!(cluster.now() - began < 1000, "round {round}");
            cluster.start(stopped);
        }
    }
}

#[test]
fn commands_go_on_through_erases_while_a_server_is_down() {
    for erase_time in ERASE_TIMES {
        let mut cluster = Cluster::formed();
        cluster.erase_time = erase_time;
        // The vote itself needs an erase.
        cluster.reset_board();
        cluster.elect_another();
        let erases = cluster.erases();
        (0..40).for_each(|_| cluster.commit());
        assert!(cluster.erases() >= erases + 3);
    }
}

#[test]
fn a_board_that_an_idle_server_needs_does_not_erase() {
    let mut cluster = Cluster::formed();
    cluster.elect_another();
    let erases = cluster.erases();
    (0..5).for_each(|_| cluster.commit());
    cluster.pass(5000);
    assert_eq!(cluster.erases(), erases);
}

#[test]
fn the_status_shows_the_wear() {
    let mut cluster = Cluster::formed();
    cluster.board.tell_rating(Rating { erases: 10_000_000, erase_milliseconds: 400 });
    let shown = |cluster: &mut Cluster| {
        ["erase-ms", "page-writes", "erases", "days-left"].map(|it| field(&mut cluster.board, it))
    };
    assert_eq!(shown(&mut cluster), ["400", "13", "1", "none"]);
    cluster.elect_another();
    (0..40).for_each(|_| cluster.commit());
    let [.., erases, days] = shown(&mut cluster);
    assert_eq!(erases, cluster.flash.erases()[2].to_string());
    assert!(days.parse::<u64>().unwrap() > 0);
}
