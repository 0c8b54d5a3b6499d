//! Leadership transfer: the choice of the successor, and the wait for clients.

use crate::support::{ensemble, millis, run_until_all_serve};
use consensus::{Consensus as _, Input};

#[test]
fn every_target_wins_and_has_the_pending_proposal() {
    for (voters, seed) in
        [3, 5].into_iter().flat_map(|voters| (1..=10).map(move |seed| (voters, seed)))
    {
        let mut cluster = ensemble(&format!("{} observers=1 seed={seed}", voters + 1));
        let mut leader = run_until_all_serve(&mut cluster, millis(5_000));
        for target in 1..=voters {
            cluster.propose(leader, "x");
            let proposed = cluster.core(leader).last();
            cluster.command(&format!("transfer {leader} {target}"));
            leader = run_until_all_serve(&mut cluster, millis(5_000));
            assert_eq!(leader, target, "{voters} voters, seed {seed}");
            assert_eq!(cluster.core(target).committed(), proposed);
        }
    }
}

#[test]
fn transfer_waits_for_the_clients_of_each_server() {
    for busy in 1..=4 {
        let mut cluster = ensemble("4 observers=1");
        run_until_all_serve(&mut cluster, millis(5_000));
        *cluster.core_mut(busy) = cluster.core(busy).clone().with_client_drain();
        cluster.command("transfer 3 1");
        cluster.settle();
        assert!(cluster.core_mut(busy).take_drain_request());
        assert!(cluster.core(3).next().is_some(), "the pending writes must still be proposed");
        cluster.core_mut(busy).on_clients_drained();
        cluster.step(busy, Input::Timeout);
        cluster.settle();
        assert_eq!(cluster.core(3).established(), None);
    }
}
