//! The simulator's command line: `cargo xtask sim`.
//!
//! It is separate from [`sim`], so that the simulator and its tests build without the lab's web
//! server.

#![forbid(unsafe_code)]

mod args;

use anyhow::{Context, Result, anyhow, bail};
use args::SimArgs;
use clap::Parser;
use sim::{SimOptions, SimTarget};
use std::ops::RangeInclusive;
use std::path::Path;
use std::process::ExitCode;

/// The servers' allocator, which is faster than glibc's for small, short-lived messages.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const DEFAULT_SEEDS: RangeInclusive<u64> = 1..=100;
/// Seeds to run when only `--for` is given. Effectively unbounded.
const UNBOUNDED_SEEDS: RangeInclusive<u64> = 1..=1 << 60;

/// Runs one seed or many. The exit code is 0 only if no invariant was violated.
fn main() -> ExitCode {
    let options = SimArgs::parse();
    let prepared = seeds(&options)
        .and_then(|seeds| settings(&options, *seeds.start()).map(|settings| (seeds, settings)));
    match prepared {
        Ok((_, settings)) if options.seed.is_some() => match &options.film {
            None => sim::cli::run_one(&settings),
            Some(file) => film(&settings, file),
        },
        Ok((seeds, settings)) => {
            sim::cli::run_many(seeds, options.time_limit, options.require_coverage, &settings)
        }
        Err(error) => usage_error(&format!("{error:#}")),
    }
}

/// Runs one seed, and writes a recording of its final steps to `file`.
fn film(settings: &SimOptions, file: &Path) -> ExitCode {
    let protocol = match settings.protocol {
        SimTarget::Raft | SimTarget::Etcd => lab::Protocol::Raft,
        SimTarget::Zab | SimTarget::ZooKeeper => lab::Protocol::Zab,
    };
    let (outcome, frames) = sim::record(settings);
    let page = lab::seed_page(protocol, outcome.seed, outcome.violation.as_ref(), frames);
    match std::fs::write(file, page) {
        Ok(()) => sim::cli::report(&outcome),
        Err(error) => usage_error(&format!("cannot write {}: {error}", file.display())),
    }
}

fn usage_error(reason: &str) -> ExitCode {
    eprintln!("sim: {reason}");
    ExitCode::from(2)
}

fn settings(options: &SimArgs, seed: u64) -> Result<SimOptions> {
    let protocol = protocol(options)?;
    if options.observers > 0 && matches!(protocol, SimTarget::Raft | SimTarget::Etcd) {
        bail!("--observers requires Zab: all simulated Raft members are voters");
    }
    let off = options.off.iter().map(|name| name.parse().context("--off"));
    let mut settings = SimOptions::new(seed);
    settings.scenario = options.scenario;
    settings.protocol = protocol;
    settings.members = usize::from(options.members);
    settings.observers = usize::from(options.observers);
    settings.seconds = options.seconds;
    settings.disabled = off.collect::<Result<Vec<_>>>()?;
    settings.trace = options.trace;
    Ok(settings)
}

/// Resolves the simulation target. `--stack zookeeper` implies Zab, and `--stack etcd` implies
/// Raft.
fn protocol(options: &SimArgs) -> Result<SimTarget> {
    let explicit = options.protocol.as_deref();
    let protocol = explicit.unwrap_or("raft").parse().context("--protocol")?;
    match (options.stack.as_str(), protocol) {
        ("zookeeper", SimTarget::Raft) if explicit.is_some() => {
            Err(anyhow!("--stack zookeeper requires --protocol zab"))
        }
        ("zookeeper", _) => Ok(SimTarget::ZooKeeper),
        ("etcd", SimTarget::Zab) => Err(anyhow!("--stack etcd requires --protocol raft")),
        ("etcd", _) => Ok(SimTarget::Etcd),
        _ => Ok(protocol),
    }
}

/// Parses the seed range. Unlike in Rust, `1..2000` is inclusive.
fn seeds(options: &SimArgs) -> Result<RangeInclusive<u64>> {
    if let Some(seed) = options.seed {
        return Ok(seed..=seed);
    }
    let default = if options.time_limit.is_some() { UNBOUNDED_SEEDS } else { DEFAULT_SEEDS };
    let Some(text) = &options.seeds else { return Ok(default) };
    if text == "random" {
        let offset = runtime::clock::random_u64() >> 32;
        let first = offset + default.start();
        eprintln!("sim: starting at seed {first}");
        return Ok(first..=offset + default.end());
    }

    let parsed = text.split_once("..").and_then(|(from, to)| {
        Some(from.trim().parse().ok()?..=to.trim_start_matches('=').trim().parse().ok()?)
    });
    parsed.filter(|seeds| !seeds.is_empty()).with_context(|| {
        format!(
            "invalid --seeds {text:?}: expected an inclusive range FROM..TO, such as 1..2000, or \
             `random`"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(line: &str) -> SimArgs {
        SimArgs::parse_from(["sim"].into_iter().chain(line.split_whitespace()))
    }

    #[test]
    fn seed_range_is_inclusive() {
        assert_eq!(seeds(&options("--seeds 1..2000")).unwrap(), 1..=2000);
        assert_eq!(seeds(&options("--seed 42")).unwrap(), 42..=42);
        assert_eq!(seeds(&options("")).unwrap(), DEFAULT_SEEDS);
        assert_eq!(seeds(&options("--for 60")).unwrap(), UNBOUNDED_SEEDS);
        assert_eq!(seeds(&options("--for 0.5s --seeds 7..9")).unwrap(), 7..=9);
        for bad in ["5..1", "1-5", "a..b"] {
            assert!(seeds(&options(&format!("--seeds {bad}"))).is_err(), "{bad}");
        }
    }

    #[test]
    fn random_seeds_differ_between_runs() {
        let random = || seeds(&options("--seeds random")).unwrap();
        assert_ne!(random(), random());
        assert_eq!(random().count(), 100);
    }

    #[test]
    fn mechanisms_are_disabled_by_name() {
        let off = settings(&options("--seed 1 --off prevote,lease"), 1)
            .expect("known mechanisms")
            .disabled;
        assert_eq!(off, [sim::SwitchableMechanism::PreVote, sim::SwitchableMechanism::Lease]);
        let error = format!(
            "{:#}",
            settings(&options("--seed 1 --off gravity"), 1).expect_err("unknown mechanism")
        );
        assert!(error.contains("gravity") && error.contains("check-quorum"), "{error}");
    }

    #[test]
    fn only_zab_has_observers() {
        let zab = settings(&options("--seed 1 --protocol zab --members 3 --observers 2"), 1)
            .expect("valid options");
        assert_eq!((zab.protocol, zab.members, zab.observers), (SimTarget::Zab, 3, 2));
        assert!(settings(&options("--seed 1 --observers 2"), 1).is_err());
    }

    #[test]
    fn zookeeper_stack_requires_zab() {
        for line in [
            "--seed 1 --stack zookeeper --observers 2",
            "--seed 1 --protocol zab --stack zookeeper",
        ] {
            assert_eq!(
                settings(&options(line), 1).expect("valid options").protocol,
                SimTarget::ZooKeeper,
                "{line}"
            );
        }
        assert!(settings(&options("--seed 1 --protocol raft --stack zookeeper"), 1).is_err());
    }

    #[test]
    fn etcd_stack_requires_raft() {
        for line in ["--seed 1 --stack etcd", "--seed 1 --protocol raft --stack etcd"] {
            assert_eq!(
                settings(&options(line), 1).expect("valid options").protocol,
                SimTarget::Etcd,
                "{line}"
            );
        }
        assert!(settings(&options("--seed 1 --protocol zab --stack etcd"), 1).is_err());
        assert!(settings(&options("--seed 1 --stack etcd --observers 2"), 1).is_err());
    }
}
