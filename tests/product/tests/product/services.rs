//! Real agents of `coracle service`, with real locks and members, on modelled machines.

mod resets;
mod server;

use std::rc::Rc;
use std::time::Duration;

use coracle_devices::chance::Chance;
use coracle_devices::network::Partition;
use coracle_product::{Sim, Spec, Trace};
use coracle_service::{Check, Definition, Resource, Summary, View, changes};
use coracle_store::Change;

use server::{SERVICE, Server, World};

fn shop(ttl: Option<u64>, has_address: bool) -> Definition {
    let mut resources = vec![Resource::Unit("shop.service".to_owned())];
    resources.extend(has_address.then(|| Resource::Address("10.0.0.100/24".parse().unwrap())));
    let ttl = ttl.map(Duration::from_millis);
    let definition = Definition { ttl, resources, ..Definition::default() };
    definition.validate().unwrap();
    definition
}

/// Three members, and a server for the service beside the first `count` of them.
fn start(sim: &Sim, seed: u64, count: u32, definition: &Definition) -> (Rc<World>, Vec<Server>) {
    sim.cluster(3, &Spec::default());
    let world = World::new(sim, seed);
    let servers: Vec<_> = (1..=count).map(|id| Server::new(&world, id, definition)).collect();
    servers.iter().for_each(Server::start_agent);
    settle(sim, &servers);
    (world, servers)
}

/// Waits until one server runs the service and all others are in line. Returns its index.
fn settle(sim: &Sim, servers: &[Server]) -> usize {
    let is_settled = |view: View| {
        let holder = servers.iter().find(|it| view.holder() == Some(&it.name()));
        view.line.len() == servers.len() && holder.is_some_and(Server::serves)
    };
    let mut client = sim.client(&[1, 2, 3]);
    sim.until("the service has settled", || View::read(&mut client, SERVICE).is_ok_and(is_settled));
    servers.iter().position(Server::serves).unwrap()
}

/// The time until this server serves.
fn until_serves(sim: &Sim, server: &Server) -> Duration {
    let begun = sim.now();
    sim.until(&format!("{} serves", server.name()), || server.serves());
    sim.now() - begun
}

fn commit(sim: &Sim, change: &Change) {
    sim.client(&[1, 2, 3]).change(change).unwrap();
}

fn summary(sim: &Sim) -> Summary {
    sim.sleep(Duration::from_secs(2));
    Summary::new(SERVICE, &View::read(&mut sim.client(&[1, 2, 3]), SERVICE).unwrap())
}

#[test]
fn a_dead_machine_is_replaced_within_its_ttl_and_an_election() {
    for (ttl, has_address, limit) in
        [(None, true, 3200), (Some(2000), true, 2700), (Some(1000), false, 1700)]
    {
        Sim::test(move |sim| {
            let (_, servers) = start(sim, 0, 2, &shop(ttl, has_address));
            for _ in 0..4 {
                let holder = settle(sim, &servers);
                let (dead, other) = (&servers[holder], &servers[1 - holder]);
                dead.power_off();
                let gap = until_serves(sim, other);
                assert!(gap < Duration::from_millis(limit), "{gap:?}");
                let why = format!("{}: stopped answering", dead.name());
                assert_eq!(summary(sim).last_move.as_ref(), Some(&why));
                dead.power_on();
                settle(sim, &servers);
                assert_eq!(summary(sim).last_move, Some(why));
            }
        });
    }
}

#[test]
fn a_killed_agent_frees_the_lock_long_before_it_expires() {
    Sim::test(|sim| {
        let (_, servers) = start(sim, 0, 2, &shop(Some(10_000), true));
        let holder = settle(sim, &servers);
        servers[holder].kill_agent();
        servers[holder].start_agent();
        assert!(until_serves(sim, &servers[1 - holder]) < Duration::from_secs(1));
        assert!(summary(sim).last_move.unwrap().ends_with("its agent restarted"));
    });
}

#[test]
fn a_move_reaches_its_target_past_other_machines() {
    Sim::test(|sim| {
        let definition = Definition { prefer: Some("m2".to_owned()), ..shop(None, true) };
        let (world, servers) = start(sim, 0, 3, &definition);
        let mut from = settle(sim, &servers);
        assert_eq!(servers[from].name(), "m2");
        for to in [0, 2, 0, 1, 2, 1] {
            let starts = world.starts.get();
            commit(sim, &changes::order(SERVICE, Some(&servers[to].name())));
            until_serves(sim, &servers[to]);
            let why = format!("{}: moved by request", servers[from].name());
            assert_eq!(summary(sim).last_move, Some(why));
            assert_eq!((settle(sim, &servers), world.starts.get()), (to, starts + 1));
            from = to;
        }
    });
}

#[test]
fn the_service_fails_back_after_the_delay_and_avoids_a_machine_in_maintenance() {
    Sim::test(|sim| {
        let (prefer, failback) = (Some("m1".to_owned()), Some(Duration::from_secs(20)));
        let (_, servers) = start(sim, 0, 2, &Definition { prefer, failback, ..shop(None, true) });
        commit(sim, &changes::drain("m1", true));
        until_serves(sim, &servers[1]);
        sim.sleep(Duration::from_secs(30));
        assert_eq!(summary(sim).last_move.as_deref(), Some("m1: maintenance"));
        commit(sim, &changes::drain("m1", false));
        assert!((19..24).contains(&until_serves(sim, &servers[0]).as_secs()));
        assert_eq!(summary(sim).last_move.as_deref(), Some("m2: failback"));
    });
}

#[test]
fn the_service_does_not_fail_back_to_a_broken_machine_until_it_is_moved_there() {
    Sim::test(|sim| {
        let (prefer, failback) = (Some("m1".to_owned()), Some(Duration::from_secs(5)));
        let check = Some(Check::new("true".parse().unwrap()));
        let definition = Definition { prefer, failback, check, ..shop(None, true) };
        let (world, servers) = start(sim, 0, 2, &definition);
        let [preferred, other] = [&servers[0], &servers[1]];
        preferred.fail_checks(true);
        until_serves(sim, other);
        let starts = world.starts.get();
        sim.sleep(Duration::from_secs(100));
        preferred.power_off();
        preferred.power_on();
        sim.sleep(Duration::from_secs(100));
        assert_eq!((other.serves(), world.starts.get()), (true, starts));

        preferred.fail_checks(false);
        commit(sim, &changes::order(SERVICE, Some("m1")));
        until_serves(sim, preferred);
        commit(sim, &changes::order(SERVICE, None));
        // A crash of the machine does not count.
        preferred.power_off();
        until_serves(sim, other);
        preferred.power_on();
        until_serves(sim, preferred);
    });
}

#[test]
fn a_service_keeps_running_when_all_machines_enter_maintenance_in_quick_succession() {
    Sim::test(|sim| {
        let (world, servers) = start(sim, 0, 2, &shop(Some(10_000), true));
        let holder = settle(sim, &servers);
        let (holder, standby) = (&servers[holder], &servers[1 - holder]);
        let starts = world.starts.get();
        standby.suspend_agent(Duration::from_secs(2));
        for server in [standby, holder] {
            commit(sim, &changes::drain(&server.name(), true));
        }
        sim.sleep(Duration::from_secs(30));
        until_serves(sim, holder);
        assert_eq!(world.starts.get(), starts);
    });
}

#[test]
fn a_service_may_be_stopped_by_hand_once_its_agents_have_confirmed_maintenance() {
    Sim::test(|sim| {
        let (world, servers) = start(sim, 0, 2, &shop(Some(10_000), true));
        let holder = &servers[settle(sim, &servers)];
        let view = || View::read(&mut sim.client(&[1, 2, 3]), SERVICE).unwrap();
        let (token, starts) = (view().token, world.starts.get());
        let switch = |is_on| {
            holder.suspend_agent(Duration::from_secs(2));
            commit(sim, &changes::pause(SERVICE, is_on));
            sim.sleep(Duration::from_secs(1));
            assert_eq!(view().unaware_of_maintenance(), Some(&*holder.name()));
            sim.until("all have confirmed", || view().unaware_of_maintenance().is_none());
            assert_eq!(view().token, token);
        };
        switch(true);
        holder.crash_unit();
        sim.sleep(Duration::from_secs(30));
        assert_eq!((view().token, world.starts.get()), (token, starts));
        switch(false);
        until_serves(sim, holder);
    });
}

#[test]
fn a_service_that_fails_everywhere_is_retried_slowly_until_it_works() {
    Sim::test(|sim| {
        let (world, servers) = start(sim, 0, 2, &shop(None, true));
        world.is_broken.set(true);
        sim.sleep(Duration::from_secs(100));
        let starts = world.starts.get();
        sim.sleep(Duration::from_secs(125));
        // Each of two machines tries twice, about once a minute.
        assert!((4..=12).contains(&(world.starts.get() - starts)));
        world.is_broken.set(false);
        sim.until("it runs again", || servers.iter().any(Server::serves));
    });
}

#[test]
fn an_idle_service_writes_nothing() {
    Sim::test(|sim| {
        start(sim, 0, 2, &shop(None, true));
        sim.sleep(Duration::from_secs(10));
        let last = sim.status(1).unwrap().last;
        sim.sleep(Duration::from_secs(60));
        assert_eq!(sim.status(1).unwrap().last, last);
    });
}

/// Faults of every kind, and then none. The servers check for overlap whenever one acts.
fn storm(seed: u64, is_guarded: bool) -> Result<(), String> {
    let script = move |sim: &Sim| {
        let mut chance = Chance::new(seed, 1);
        let (ttl, has_address) =
            chance.pick(&[(1000, false), (2000, true), (2500, true), (10_000, true)]);
        let prefer = chance.coin().then(|| "m1".to_owned());
        let watchdog = (ttl == 10_000 && chance.permille(700)).then(|| "/dev/watchdog".into());
        let definition = Definition { prefer, watchdog, ..shop(Some(ttl), has_address) };
        let (world, servers) = start(sim, seed, if chance.coin() { 2 } else { 3 }, &definition);
        world.is_guarded.set(is_guarded);
        world.longest_step.set(Duration::from_millis(chance.pick(&[50, 2 * ttl])));
        for _ in 0..12 {
            let (any, holder) =
                (chance.place(servers.len()), servers.iter().position(Server::serves));
            let server = &servers[holder.filter(|_| chance.permille(800)).unwrap_or(any)];
            let span = Duration::from_millis(chance.below(3 * ttl));
            match chance.below(11) {
                0 => server.power_off(),
                1 => server.kill_agent(),
                2 | 3 => server.suspend_agent(span),
                4 => (1..=3).filter(|_| chance.permille(700)).for_each(|id| sim.cut(id)),
                5 => sim.partition(chance.pick(&[Partition::LeaderAlone, Partition::LeaderDeaf])),
                6 => server.crash_unit(),
                7 | 8 => {
                    server.fail_stops(chance.pick(&[1, 2, 3, 10, 1000]));
                    if chance.coin() { server.crash_unit() } else { server.suspend_agent(span) }
                }
                9 => {
                    let changed = Definition {
                        prefer: Some(servers[any].name()),
                        failback: chance.coin().then_some(span),
                        restarts: Some(chance.pick(&[0, 3])),
                        check: chance.coin().then(|| Check::new("true".parse().unwrap())),
                        ..definition.clone()
                    };
                    servers.iter().for_each(|server| server.redefine(changed.clone()));
                }
                _ => {
                    let order = changes::order(SERVICE, Some(&servers[any].name()));
                    let _maybe = sim.client(&[1, 2, 3]).change(&order);
                }
            }
            sim.sleep(span);
            sim.heal();
            servers.iter().for_each(Server::power_on);
            sim.sleep(Duration::from_millis(chance.below(2 * ttl)));
            if server.is_stuck() && chance.coin() {
                sim.sleep(Duration::from_secs(100));
            }
        }
        world.longest_step.set(Duration::ZERO);
        servers.iter().for_each(|server| server.fail_stops(0));
        sim.sleep(Duration::from_millis(2 * ttl));
        settle(sim, &servers);
    };
    Sim::run(seed, if std::env::var("SEED").is_ok() { Trace::On } else { Trace::Off }, script)
        .verdict
}

/// `SERVICE_SEEDS=500` plays more, and `SEED=7` replays one with its trace.
#[test]
fn no_storm_makes_a_service_active_on_two_machines() {
    let number = |name| std::env::var(name).ok().map(|it| it.parse::<u64>().unwrap());
    let all = 0..number("SERVICE_SEEDS").unwrap_or(6);
    for seed in number("SEED").map_or(all, |seed| seed..seed + 1) {
        storm(seed, true).unwrap_or_else(|why| panic!("SEED={seed}: {why}"));
    }
}

#[test]
fn storms_find_the_overlap_if_the_guard_kills_nothing() {
    assert!((0..20).any(|seed| storm(seed, false).is_err_and(|why| why.contains("is active on"))));
}
