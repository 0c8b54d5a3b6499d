//! Release qualification: the gate, single stages at full length, and soaks.
//!
//! All stages of a run use one binary and start from one random seed.

mod options;
mod table;

use crate::shell::{read, root};
use crate::stages::Stages;
use options::{Length, Options};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use table::{STAGES, Stage};

/// The distance between the first seeds of a soak's repetitions, which exceeds the number of seeds
/// that one uses.
const SEED_STEP: u32 = 1_000;

/// Runs the gate, or the stages that `arguments` names.
pub(crate) fn prove(arguments: &[String]) -> Result<()> {
    let (selected, mut options) = Options::parse(arguments)?;
    if matches!(options.length, Length::Soak(_)) {
        bail!("--for belongs to `cargo xtask soak`");
    }
    if !selected.is_empty() && !options.resumes {
        return run(Stages::default(), &selected, &options);
    }

    options.length = Length::Gate;
    let selected = if selected.is_empty() { STAGES.iter().collect() } else { selected };
    run(resumable_stages(&options)?, &selected, &options)
}

/// Runs each stage for a duration.
pub(crate) fn soak(arguments: &[String]) -> Result<()> {
    let (selected, options) = Options::parse(arguments)?;
    if selected.is_empty() || options.resumes || !matches!(options.length, Length::Soak(_)) {
        bail!(
            "a soak needs a stage and a duration, and cannot resume: `cargo xtask soak search \
             --for 2h`"
        );
    }
    run(Stages::default(), &selected, &options)
}

fn run(mut stages: Stages, selected: &[&Stage], options: &Options) -> Result<()> {
    println!("The first seed is {}.", options.seed);
    for stage in selected {
        stages.run_group(stage.name, || match options.length {
            Length::Soak(duration) if !stage.is_timed => repeat(stage, options, duration),
            _ => stage.run(options),
        });
    }
    stages
        .report()
        .map_err(|error| anyhow!("{error:#}; `--seed {}` repeats this run's choices", options.seed))
}

/// Runs a stage with new seeds until it fails or the time is up.
fn repeat(stage: &Stage, options: &Options, duration: Duration) -> Stages {
    let start = Instant::now();
    let mut options = Options { length: Length::Gate, ..options.clone() };
    let mut stages = Stages::default();
    while stages.has_passed() && start.elapsed() < duration {
        println!("cargo xtask prove {} --gate --seed {}", stage.name, options.seed);
        stages.append(stage.run(&options));
        options.seed += SEED_STEP;
    }
    stages
}

/// A result counts only for the commit and the binary that it was found on.
fn resumable_stages(options: &Options) -> Result<Stages> {
    let git = |arguments: [&str; 2]| read(Command::new("git").args(arguments).current_dir(root()));
    if !git(["status", "--porcelain"])?.is_empty() {
        if options.resumes {
            bail!("--resume needs a working tree without changes; commit them, or omit the option");
        }
        return Ok(Stages::default());
    }

    let binary = options.binary()?;
    let mut hasher = DefaultHasher::new();
    std::fs::read(&binary)
        .with_context(|| format!("cannot read {}", binary.display()))?
        .hash(&mut hasher);
    let dir = root().join(format!(
        "target/prove/{}-{:x}",
        git(["rev-parse", "HEAD"])?.trim(),
        hasher.finish()
    ));
    if !options.resumes && dir.exists() {
        std::fs::remove_dir_all(&dir)
            .with_context(|| format!("cannot remove {}", dir.display()))?;
    }
    Ok(Stages::resumable(dir))
}
