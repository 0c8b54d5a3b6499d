//! Runs a few seeds. `cargo xtask prove` runs thousands.

use sim::{Coverage, Fault, Scenario, SimOptions, SimTarget, SwitchableMechanism, run, search};
use std::process::ExitCode;

fn short(seed: u64) -> SimOptions {
    SimOptions { seconds: 15, ..SimOptions::new(seed) }
}

fn zab(seed: u64) -> SimOptions {
    SimOptions { protocol: SimTarget::Zab, ..short(seed) }
}

#[test]
fn raft_invariants_hold() {
    let summary = search(1..=12, &short(1), 2, |_| true);
    println!("{summary}");
    assert_eq!(summary.violations, []);
    assert!(summary.operations > 0 && summary.leader_changes > 0);
}

#[test]
fn lost_writes_are_submitted_again() {
    for protocol in [SimTarget::Raft, SimTarget::ZooKeeper] {
        let resubmits = (1..=50).any(|seed| {
            let outcome = run(&SimOptions { protocol, ..short(seed) });
            assert_eq!(outcome.violation, None);
            outcome.checks.contains_key("resubmissions")
        });
        assert!(resubmits, "{protocol:?}");
    }
}

#[test]
fn clusters_recover_in_time() {
    for protocol in [SimTarget::Raft, SimTarget::Zab] {
        let summary = search(
            1..=50,
            &SimOptions { protocol, scenario: Some(Scenario::Recovery), ..SimOptions::new(1) },
            2,
            |_| true,
        );
        assert_eq!(summary.violations, [], "{protocol:?}");
        for fault in [
            Fault::SilentHost,
            Fault::OneWay,
            Fault::Kill,
            Fault::Pause,
            Fault::PacketLoss,
            Fault::Bridge,
        ] {
            assert!(summary.faults.of(fault) > 0, "{protocol:?}, {fault}");
        }
        assert!(summary.faults.of(Fault::BlockedPort) > 0, "{protocol:?}");
        assert_eq!(
            summary.faults.of(Fault::DeadStream) > 0,
            protocol == SimTarget::Raft,
            "{protocol:?}"
        );
    }
}

#[test]
fn members_repair_corrupt_wals() {
    search_with_corrupt_wals(4);
}

#[test]
#[ignore = "takes minutes: part of `cargo xtask prove`"]
fn members_repair_corrupt_wals_in_many_seeds() {
    search_with_corrupt_wals(120);
}

fn search_with_corrupt_wals(seeds: u64) {
    for protocol in [SimTarget::Raft, SimTarget::Etcd] {
        let faults = vec![
            Fault::CorruptLog,
            Fault::Kill,
            Fault::PowerFailure,
            Fault::CrashInRecovery,
            Fault::Partition,
        ];
        let options = SimOptions {
            protocol,
            faults,
            members: 3,
            scenario: Some(Scenario::Chaos),
            ..short(1)
        };
        let summary = search(1..=seeds, &options, 2, |_| true);
        println!("{summary}");
        assert_eq!(summary.violations, [], "{protocol:?}");
        assert!(summary.faults.of(Fault::CorruptLog) > 0, "{protocol:?}");
    }
}

#[test]
fn reverted_members_decide_no_election() {
    for members in [3, 5] {
        let faults = vec![Fault::Revert, Fault::Revert, Fault::Kill, Fault::Partition];
        let options = SimOptions {
            faults,
            members,
            member_changes: Some(false),
            scenario: Some(Scenario::Chaos),
            ..short(1)
        };
        let summary = search(1..=4, &options, 2, |_| true);
        assert_eq!(summary.violations, [], "{members} members");
        assert!(summary.faults.of(Fault::Revert) > 0, "{members} members");
    }
}

#[test]
fn wiped_and_reverted_servers_decide_no_election() {
    let faults = vec![Fault::Revert, Fault::Revert, Fault::Wipe, Fault::Kill, Fault::Partition];
    let options = SimOptions {
        protocol: SimTarget::Zab,
        faults,
        scenario: Some(Scenario::Chaos),
        ..short(1)
    };
    let summary = search(1..=12, &options, 2, |_| true);
    assert_eq!(summary.violations, []);
    assert!(
        summary.faults.of(Fault::Revert) > 0 && summary.faults.of(Fault::Wipe) > 0,
        "{summary}"
    );
}

#[test]
fn clusters_of_any_size_survive() {
    for members in [1, 2, 3, 4, 7] {
        let summary = search(1..=3, &SimOptions { members, ..short(1) }, 2, |_| true);
        assert_eq!(summary.violations, [], "{members} members");
    }
}

#[test]
fn clusters_survive_membership_changes() {
    for members in [1, 3, 5] {
        let summary = search(
            1..=4,
            &SimOptions { members, member_changes: Some(true), ..short(1) },
            2,
            |_| true,
        );
        assert_eq!(summary.violations, [], "{members} initial members");
        let changes = summary.checks.get("membership changes").copied().unwrap_or_default();
        assert!(changes >= 5, "{members} initial members: {changes} changes");
    }
    let etcd = SimOptions {
        members: 3,
        member_changes: Some(true),
        protocol: SimTarget::Etcd,
        ..short(1)
    };
    assert_eq!(search(1..=3, &etcd, 2, |_| true).violations, []);
}

#[test]
fn ensembles_of_any_size_survive() {
    for (members, observers) in [(1, 0), (2, 0), (3, 0), (3, 2), (4, 1), (7, 0)] {
        let summary = search(1..=3, &SimOptions { members, observers, ..zab(1) }, 2, |_| true);
        assert_eq!(summary.violations, [], "{members} servers and {observers} observers");
        assert!(
            summary.operations > 0 && summary.leader_changes > 0,
            "{members} servers and {observers} observers"
        );
    }
}

#[test]
fn part_of_an_ensemble_recovers_during_a_reconfig_or_a_repair() {
    let cases = [
        ("partial cores during a reconfig", true, vec![Fault::Partition]),
        ("partial cores during a repair", false, vec![Fault::CorruptLog, Fault::Partition]),
    ];
    for (case, reconfigures, faults) in cases {
        let options = SimOptions {
            faults,
            member_changes: Some(reconfigures),
            seconds: 4,
            scenario: Some(Scenario::Chaos),
            ..zab(1)
        };
        let summary = search(1..=200, &options, 1, |outcome| !outcome.checks.contains_key(case));
        assert_eq!(summary.violations, [], "{case}");
        assert!(summary.checks.contains_key(case), "{case}");
    }
}

#[test]
fn faults_hit_every_rare_state() {
    for protocol in [SimTarget::Raft, SimTarget::Zab] {
        let mut coverage = Coverage::default();
        let summary =
            search(1..=100, &SimOptions { protocol, ..SimOptions::new(1) }, 1, |outcome| {
                coverage.add(&outcome.coverage);
                !coverage.missing().is_empty()
            });
        assert_eq!(
            (summary.violations, summary.coverage.missing()),
            (vec![], vec![]),
            "{protocol:?}"
        );
    }
}

#[test]
fn search_fails_if_required_coverage_is_missing() {
    let options = SimOptions { members: 1, seconds: 1, ..zab(1) };
    assert_eq!(sim::cli::run_many(1..=1, None, false, &options), ExitCode::SUCCESS);
    assert_eq!(sim::cli::run_many(1..=1, None, true, &options), ExitCode::FAILURE);
}

/// Seed 8 replaces the disks of a quorum at the end of the chaos phase, and so skips the liveness
/// check.
#[test]
fn history_is_checked_after_a_rebootstrap() {
    let outcome =
        run(&SimOptions { seconds: 4, scenario: Some(Scenario::Chaos), ..SimOptions::new(8) });
    assert_eq!(outcome.violation, None);
    assert!(
        outcome.faults.of(Fault::ClusterRecreated) > 0,
        "the seed no longer re-bootstraps: choose another"
    );
    assert!(outcome.operations > 0);
}

/// A leader without a quorum keeps its last follower from voting.
#[test]
fn partial_partition_causes_an_outage_without_check_quorum() {
    let disabled = vec![SwitchableMechanism::CheckQuorum];
    let options = SimOptions { scenario: Some(Scenario::Recovery), disabled, ..SimOptions::new(1) };
    let mut violations =
        (1..=1_000).filter_map(|seed| run(&SimOptions { seed, ..options.clone() }).violation);
    assert!(violations.any(|violation| violation.detail.contains("partial partition")));
}

#[test]
fn etcd_full_stack_invariants_hold() {
    for members in [1, 3, 5] {
        let options = SimOptions { members, protocol: SimTarget::Etcd, ..short(1) };
        let summary = search(1..=2, &options, 2, |_| true);
        assert_eq!(summary.violations, [], "{members} members");
        assert!(summary.operations > 0 && summary.leader_changes > 0, "{members} members");
        // A check that never ran proves nothing.
        let was_checked = |check: &str| summary.checks.get(check).is_some_and(|&count| count > 0);
        for check in [
            "watch responses",
            "watch bookmarks",
            "leases renewed",
            "leases expired",
            "transactions",
            "flushes",
        ] {
            assert!(was_checked(check), "{check}, {members} members: {:?}", summary.checks);
        }
    }
}

#[test]
fn corrupt_data_files_are_repaired() {
    let faults = vec![Fault::CorruptDataFile, Fault::PowerFailure, Fault::Partition];
    let has_fetched = (1..=20).any(|seed| {
        let outcome = run(&SimOptions {
            members: 3,
            protocol: SimTarget::Etcd,
            faults: faults.clone(),
            ..short(seed)
        });
        assert_eq!(outcome.violation, None);
        outcome.checks.get("data files fetched") >= Some(&2)
    });
    assert!(has_fetched);
}

/// Before the final repair, a member rejoins the healed core (seed 6) or recovers its lost entries
/// there (seed 17). After it, a member waits for a slow snapshot (seed 36).
#[test]
fn final_repair_includes_late_members() {
    for seed in [6, 17, 36] {
        assert_eq!(
            run(&SimOptions { protocol: SimTarget::Etcd, ..SimOptions::new(seed) }).violation,
            None
        );
    }
}

/// Voters rejoin a leader whose quorum port drops (947, 949) or refuses (1254) connections.
#[test]
fn stale_join_does_not_delay_failover() {
    for seed in [947, 949, 1254] {
        let options = SimOptions {
            protocol: SimTarget::Zab,
            members: 3,
            observers: 2,
            ..SimOptions::new(seed)
        };
        assert_eq!(run(&options).violation, None);
    }
}

#[test]
fn leader_may_transfer_leadership_in_the_step_that_establishes_it() {
    let options = SimOptions { protocol: SimTarget::Zab, members: 5, ..SimOptions::new(893) };
    assert_eq!(run(&options).violation, None);
}

#[test]
fn leader_replaces_a_snapshot_taken_in_read_only_mode() {
    let options = SimOptions {
        protocol: SimTarget::ZooKeeper,
        members: 3,
        observers: 2,
        ..SimOptions::new(55)
    };
    assert_eq!(run(&options).violation, None);
}

/// A server without a versioned membership is killed between NEWLEADER and UPTODATE.
#[test]
fn reconfig_in_a_first_snapshot_survives_a_restart() {
    let options = SimOptions {
        protocol: SimTarget::ZooKeeper,
        members: 3,
        observers: 2,
        ..SimOptions::new(142)
    };
    assert_eq!(run(&options).violation, None);
}

#[test]
fn zookeeper_full_stack_invariants_hold() {
    for (members, observers) in [(1, 0), (3, 0), (5, 0), (3, 2)] {
        let options = SimOptions { members, observers, protocol: SimTarget::ZooKeeper, ..short(1) };
        let summary = search(1..=4, &options, 2, |_| true);
        assert_eq!(summary.violations, [], "{members} servers and {observers} observers");
        assert!(
            summary.operations > 0 && summary.leader_changes > 0,
            "{members} servers and {observers} observers"
        );
        let was_checked = |check: &str| summary.checks.get(check).is_some_and(|&count| count > 0);
        assert!(
            members == 1 || was_checked("held connections"),
            "{members} servers and {observers} observers"
        );
        for check in [
            "responses",
            "watch events",
            "requests after session close",
            "relayed reads",
            "pipelined writes",
        ] {
            assert!(
                was_checked(check),
                "{check}, {members} servers and {observers} observers: {:?}",
                summary.checks
            );
        }
    }
}

#[test]
fn runs_are_deterministic() {
    for protocol in [SimTarget::Raft, SimTarget::Zab, SimTarget::Etcd, SimTarget::ZooKeeper] {
        let options = SimOptions { protocol, seconds: 4, ..SimOptions::new(2) };
        let traced = SimOptions { trace: true, ..options.clone() };
        let first = run(&traced);
        let second = run(&traced);
        assert_eq!(first.hash, second.hash);
        assert!(first.trace == second.trace, "same events but different trace text");
        let untraced = run(&options);
        assert_eq!(untraced.hash, first.hash, "tracing must not affect the run");
        assert_ne!(run(&SimOptions { seed: 3, ..options }).hash, first.hash);
    }
}

#[test]
fn search_past_deadline_completes_first_seed() {
    let options = SimOptions { deadline: Some(std::time::Instant::now()), ..short(1) };
    assert_eq!(search(1..=4, &options, 2, |_| true).seeds, 1);
}

#[test]
#[ignore = "takes minutes: part of `cargo xtask prove`"]
fn seeds_cover_every_fault() {
    // TCP does not drop, duplicate or reorder data. ZooKeeper clusters are not recreated.
    let zab_excluded = [
        Fault::Drop,
        Fault::Duplicate,
        Fault::Reorder,
        Fault::CorruptDataFile,
        Fault::ClusterRecreated,
    ];
    // Only etcd's transport has streams.
    let zab_excluded = [&zab_excluded[..], &[Fault::DeadStream]].concat();
    for (protocol, excluded) in
        [(SimTarget::Raft, &[Fault::CorruptDataFile][..]), (SimTarget::Zab, &zab_excluded[..])]
    {
        let summary = search(1..=200, &SimOptions { protocol, ..SimOptions::new(1) }, 2, |_| true);
        println!("{summary}");
        assert!(
            summary.median_faults() >= 50,
            "the median seed sees {} faults",
            summary.median_faults()
        );
        for (&seeds, &fault) in summary
            .seeds_with_fault
            .iter()
            .zip(Fault::ALL)
            .filter(|(_, fault)| !excluded.contains(fault))
        {
            assert!(
                seeds * 50 >= summary.seeds,
                "{protocol:?}, {fault}: in {seeds} of {} seeds",
                summary.seeds
            );
            if fault == Fault::LostWrites {
                assert!(
                    seeds * 10 >= summary.seeds * 3,
                    "unsynced writes were lost in only {seeds} of {} seeds",
                    summary.seeds
                );
            }
        }
    }
}

#[test]
fn leadership_settles_at_the_highest_priority() {
    for protocol in [SimTarget::Raft, SimTarget::Zab] {
        // Every fifth seed has priorities, but its best member may lead anyway.
        let has_transfer = (4..200).step_by(5).any(|seed| {
            let outcome = run(&SimOptions { protocol, ..short(seed) });
            assert_eq!(outcome.violation, None);
            outcome.checks.contains_key("priority transfers")
        });
        assert!(has_transfer, "{protocol:?}");
    }
}
