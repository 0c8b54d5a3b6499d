//! One of the compared clusters.

use crate::harness::report::{Outcome, Report};
use crate::harness::{
    Cluster, Disk, Fault, FileSystem, Keys, Load, Product, Round, SAMPLE_TIMEOUTS, Scenario, Spec,
    checkers, workload,
};
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Side {
    Quorate,
    Original,
    Mixed,
}

impl Side {
    pub const ALL: [Side; 3] = [Side::Quorate, Side::Original, Side::Mixed];

    pub fn name(self) -> &'static str {
        ["Quorate", "original", "mixed"][self as usize]
    }

    pub fn spec(self, product: Product) -> Spec<'static> {
        Spec {
            // In the mixed cluster, the first follower always runs Quorate.
            originals: [&[][..], &[0, 1, 2], &[2]][self as usize],
            settings: SAMPLE_TIMEOUTS,
            // Leaves room for Go etcd's preallocated WAL segments.
            disk: Disk::Volumes { file_systems: &[FileSystem::Tmpfs; 3], mebibytes: 512 },
            is_secure: true,
            ..Spec::on_hosts(product)
        }
    }
}

/// Runs a round, and saves its logs in files whose paths start with `log_prefix`. A cluster that
/// does not recover is replaced, so that the next rounds still have a comparison.
pub fn run_round(
    spec: Spec<'_>,
    scenario: &mut Option<Scenario>,
    round: Round,
    log_prefix: &str,
) -> Report {
    let read_log = |scenario: &Option<Scenario>, member| {
        scenario.as_ref().map_or(String::new(), |it| it.cluster.log(member))
    };
    let old_logs = [0, 1, 2].map(|member| read_log(scenario, member));
    let result = catch_unwind(AssertUnwindSafe(|| {
        let scenario = scenario.get_or_insert_with(|| start(spec));
        scenario.workloads.truncate(1);
        scenario.workloads.extend(workload::guarantees(spec.product));
        // Only some rounds have more clients, because three clusters share the machine.
        if matches!(round.fault, Fault::Lag | Fault::FullDisk) || round.second.is_some() {
            let bulk = Load { keys: Keys::One, value_bytes: 6_000, ..Load::BALANCED };
            scenario.workloads.extend([Load::IMPATIENT.workload(), bulk.workload()]);
        }
        scenario.run(round)
    }));

    let save = |name: &str, text: &str| {
        fs::write(format!("{log_prefix}-{name}.log"), text).expect("write log")
    };
    for (member, old) in old_logs.iter().enumerate() {
        save(&spec.host(member), read_log(scenario, member).get(old.len()..).unwrap_or_default());
    }
    let report = result.unwrap_or_else(|panic| {
        scenario.take().iter_mut().for_each(|abandoned| abandoned.cluster.exits.clear());
        let client_log = format!(
            "round abandoned: {}\n",
            panic.downcast_ref::<String>().map_or("", String::as_str)
        );
        let mut report = Report { client_log, ..Report::default() };
        report.add(Outcome::NoRecovery, "cluster".to_owned());
        report
    });
    save("clients", &report.client_log);
    report
}

fn start(spec: Spec<'_>) -> Scenario {
    let cluster = Cluster::start(spec);
    let libraries = workload::libraries(&cluster);
    let mut scenario =
        Scenario::new(cluster, vec![libraries], &[checkers::writes, checkers::certificates]);
    // All sides must have a fault for the same time.
    scenario.awaits_service = false;
    scenario
}
