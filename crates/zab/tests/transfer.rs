//! Leadership transfer: the choice of the successor, and the wait for clients.

use crate::support::{Simulation, id, millis};
use consensus::{Consensus as _, Input};

fn ensemble(voters: u64, observers: u64, seed: u64) -> Simulation {
    let mut sim = Simulation::new(voters, observers, seed, |_| {});
    sim.start_all();
    sim.run_until_all_serve(millis(5_000));
    sim
}

#[test]
fn every_target_wins_and_has_the_pending_proposal() {
    for (voters, seed) in
        [3, 5].into_iter().flat_map(|voters| (1..=10).map(move |seed| (voters, seed)))
    {
        let mut sim = ensemble(voters, 1, seed);
        for target in (1..=voters).map(id) {
            let leader = sim.leader().expect("a leader serves");
            sim.propose(leader);
            let proposed = sim.node(leader).zab.last();
            sim.step(leader, Input::TransferLeadership { to: Some(target) });
            sim.run();
            sim.run_until_all_serve(millis(5_000));
            assert_eq!(sim.leader(), Some(target), "{voters} voters, seed {seed}");
            assert_eq!(sim.node(target).zab.committed(), proposed);
        }
    }
}

#[test]
fn transfer_waits_for_the_clients_of_each_server() {
    for busy in (1..=4).map(id) {
        let mut sim = ensemble(3, 1, 1);
        sim.node(busy).zab = sim.node(busy).zab.clone().with_client_drain();
        sim.step(id(3), Input::TransferLeadership { to: Some(id(1)) });
        sim.run();
        assert!(sim.node(busy).zab.take_drain_request());
        assert!(sim.node(id(3)).zab.next().is_some(), "the pending writes must still be proposed");
        sim.node(busy).zab.on_clients_drained();
        sim.step(busy, Input::Timeout);
        sim.run();
        assert_eq!(sim.node(id(3)).zab.established(), None);
    }
}
