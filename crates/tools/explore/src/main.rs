//! Searches the production protocols and the replica for faults: `cargo xtask explore`.
//!
//! The explorer runs [script](script) commands on a cluster with `replica=on`, and forks it to try
//! several continuations. The cluster checks the simulator's invariants at every step, and the
//! `recover` command checks liveness. So a finding is a script.
//!
//! | Module | Purpose |
//! |---|---|
//! | `setup` | the clusters that are searched |
//! | `action` | the commands that are possible in a state |
//! | `run` | a cluster with its history; the liveness check |
//! | `exhaustive` | all schedules with a bounded number of deviations |
//! | `guided`, `novelty` | random runs that resume from rare states |
//! | `nearby` | the guided search, from the states of the golden scripts |
//! | `finding` | shrinking and printing |
//!
//! # Bounds
//!
//! | Mode | Schedules | Bounds |
//! |---|---|---|
//! | `exhaustive` | All that deviate from a scenario's normal schedule. States are never merged | Eight scenarios per protocol, of 9 to 31 actions, with fixed timers. CI tries each single deviation |
//! | `guided` | Random ones with the production's timers, resumed from rarely seen states | Three to five processes; 400 runs per cluster, of at most 240 actions. CI searches 300 clusters per protocol |
//! | `nearby` | As `guided`, but from the states of the golden scripts, and so near the past faults | 400 runs per script with default safety settings, unless a comment begins with `Not explored:`. Each of its states is checked for liveness |
//!
//! A deviation loses, delays, repeats or reorders a message; cuts a link; crashes, pauses or
//! corrupts a member; delays its disk or its replica; or reports a false verdict of the failure
//! detector. It can also be a write, a read, a canceled call, a transfer, a snapshot or a
//! membership change.
//!
//! On one core, the guided search reaches about 27,000 states and 2,300 liveness checks per second
//! for Raft, and 18,000 and 1,400 for Zab. A state is the result of an action, which may consist of
//! many protocol steps. `guided --for 600` prints these rates; divide by its share of the core.
//!
//! Some members imitate the originals. They lack Quorate's extensions of the messages, a Go leader
//! reuses a follower's ReadIndex context (etcd issue 20418), and a Java leader omits a transaction
//! from its DIFF (ZOOKEEPER-4925). They keep Quorate's rules for rivals and withdrawal.

#![forbid(unsafe_code)]

mod action;
mod exhaustive;
mod finding;
mod guided;
mod nearby;
mod novelty;
mod run;
mod setup;

use action::Kind;
use clap::{Parser, Subcommand};
use finding::Finding;
use run::Counts;
use script::{Command, Runner};
use setup::Explored;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// Search Raft, or Fast Leader Election with Zab, for faults. A finding is printed as a golden
/// script.
#[derive(Parser)]
#[command(bin_name = "cargo xtask explore")]
struct Args {
    #[arg(value_parser = ["raft", "zab"])]
    protocol: String,
    #[command(subcommand)]
    mode: Mode,
    /// Add a setting to every `cluster` command, such as leasereads=on
    #[arg(long = "set", value_name = "KEY=VALUE", global = true)]
    settings: Vec<String>,
}

#[derive(Subcommand)]
enum Mode {
    /// Try every schedule that deviates from a scenario's normal one a bounded number of times
    Exhaustive {
        /// Maximum number of deviations in a schedule
        #[arg(long, default_value_t = 1)]
        deviations: usize,
        /// Maximum number of steps between two deviations [default: unlimited]
        #[arg(long)]
        window: Option<usize>,
        /// Kinds of deviations [default: all]
        #[arg(long, value_delimiter = ',')]
        kinds: Vec<Kind>,
        /// Search only this scenario
        #[arg(long)]
        scenario: Option<String>,
    },
    /// Run random schedules, and resume them from rare states
    Guided {
        /// Seed of the first cluster; each further cluster takes the next one [default: random]
        #[arg(long)]
        seed: Option<u64>,
        /// Number of clusters to search
        #[arg(long, required_unless_present = "seconds")]
        clusters: Option<u64>,
        /// Start no further cluster after this time
        #[arg(long = "for", value_name = "SECONDS")]
        seconds: Option<u64>,
    },
    /// Run random schedules from the states of the golden scripts
    Nearby {
        /// Seed of the searches [default: random]
        #[arg(long)]
        seed: Option<u64>,
        /// Search only around the scripts whose path contains this text
        #[arg(long, default_value = "")]
        script: String,
    },
    /// Run the commands on standard input, and print what the members do
    Replay,
}

fn main() -> ExitCode {
    let args = Args::parse();
    run::capture_panics();
    if args.protocol == "raft" {
        explore::<script::Raft>(&args)
    } else {
        explore::<script::Zab>(&args)
    }
}

fn explore<P: Explored>(args: &Args) -> ExitCode {
    let started = Instant::now();
    let mut counts = Counts::default();
    let outcome = match &args.mode {
        Mode::Replay => return replay::<P>(),
        Mode::Exhaustive { deviations, window, kinds, scenario } => {
            let mut scenarios = P::scenarios();
            let names: Vec<&str> = scenarios.iter().map(|it| it.name).collect();
            scenarios.retain(|it| scenario.as_ref().is_none_or(|name| name == it.name));
            if scenarios.is_empty() {
                eprintln!("unknown scenario: expected one of {}", names.join(", "));
                return ExitCode::from(2);
            }

            let kinds = if kinds.is_empty() { Kind::deviations().collect() } else { kinds.clone() };
            let bounds = exhaustive::Bounds {
                deviations: *deviations,
                window: window.unwrap_or(usize::MAX),
                kinds,
            };
            scenarios.iter().try_for_each(|scenario| {
                exhaustive::search::<P>(scenario, &args.settings, &bounds, &mut counts)
            })
        }
        Mode::Guided { seed, clusters, seconds } => {
            let seed = seed.unwrap_or_else(random_seed);
            let duration = seconds.map_or(Duration::MAX, Duration::from_secs);
            println!("{}: guided search from seed {seed}", P::NAME);

            let seeds = (0..clusters.unwrap_or(u64::MAX)).map(|offset| seed.wrapping_add(offset));
            seeds
                .take_while(|_| started.elapsed() < duration)
                .try_for_each(|seed| guided::search::<P>(seed, &args.settings, &mut counts))
        }
        Mode::Nearby { seed, script } => {
            let mut origins = nearby::origins::<P>().expect("the golden scripts are readable");
            origins.retain(|origin| origin.path.to_string_lossy().contains(script));
            if origins.is_empty() {
                eprintln!("no golden script with supported settings has {script:?} in its path");
                return ExitCode::from(2);
            }

            let seed = seed.unwrap_or_else(random_seed);
            println!("{}: search around the golden scripts with seed {seed}", P::NAME);
            origins.iter().try_for_each(|origin| {
                let outcome = nearby::search::<P>(origin, seed, &args.settings, &mut counts);
                outcome.inspect_err(|_| println!("found near {}", origin.path.display()))
            })
        }
    };

    println!("{}: {}", P::NAME, counts.describe(started.elapsed()));
    outcome.map_or_else(report::<P>, |()| ExitCode::SUCCESS)
}

fn random_seed() -> u64 {
    RandomState::new().hash_one(()) >> 32
}

fn replay<P: Explored>() -> ExitCode {
    let mut runner = Runner::<P>::default();
    let lines = io::stdin().lines().map_while(Result::ok).take_while(|line| line != "---");
    for line in lines.filter(|line| !line.trim().is_empty() && !line.starts_with('#')) {
        println!("> {line}");
        match Command::parse(&line).map_err(Into::into).and_then(|command| runner.run(&command)) {
            Ok(output) => print!("{output}"),
            Err(error) => {
                println!("{error}");
                return ExitCode::FAILURE;
            }
        }
    }
    ExitCode::SUCCESS
}

fn report<P: Explored>(finding: Finding) -> ExitCode {
    if !finding.failure.is_fault() {
        eprintln!("invalid script: {}\n{}", finding.failure, finding.commands.join("\n"));
        return ExitCode::from(2);
    }
    println!("\n{}", finding.shrink::<P>().golden_script(P::NAME));
    ExitCode::FAILURE
}
