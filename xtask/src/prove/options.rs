//! The arguments of `prove` and `soak`.

use super::table::{STAGES, Stage};
use crate::dist;
use anyhow::{Context, Result, anyhow, bail};
use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::path::PathBuf;
use std::time::Duration;

/// Leaves room for the seeds that follow the first.
const NUMBER_MAX: u32 = u32::MAX / 2;

/// The options of some stages: the name, the stages, and the permitted values.
const STAGE_OPTIONS: [(&str, &[&str], Values); 7] = [
    ("--products", &["faults", "combined", "disks"], Values::AnyOf(&["etcd", "zookeeper"])),
    ("--seconds", &["faults", "combined", "disks"], Values::Number),
    ("--only", &["faults", "combined"], Values::Text),
    ("--trials", &["corruption"], Values::Number),
    ("--jobs", &["corruption"], Values::Number),
    (
        "--servers",
        &["corruption"],
        Values::AnyOf(&["etcd", "zookeeper", "go-etcd", "java-zookeeper"]),
    ),
    ("--files", &["corruption"], Values::AnyOf(&["all", "data"])),
];

enum Values {
    Number,
    Text,
    AnyOf(&'static [&'static str]),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Length {
    Gate,
    Full,
    Soak(Duration),
}

#[derive(Clone, Debug)]
pub(super) struct Options {
    pub(super) length: Length,
    pub(super) seed: u32,
    pub(super) resumes: bool,
    pub(super) binary: OnceCell<PathBuf>,
    /// The binary of the other architecture.
    pub(super) other_binary: Option<PathBuf>,
    /// The values of [`STAGE_OPTIONS`].
    pub(super) values: BTreeMap<&'static str, String>,
    /// The arguments of `tests/chart/run.py`.
    pub(super) chart: Vec<String>,
}

impl Options {
    pub(super) fn parse(arguments: &[String]) -> Result<(Vec<&'static Stage>, Options)> {
        let mut stages: Vec<&Stage> = Vec::new();
        let mut options = Options {
            length: Length::Full,
            seed: 1 + RandomState::new().hash_one(()) as u32 % NUMBER_MAX,
            resumes: false,
            binary: OnceCell::new(),
            other_binary: None,
            values: BTreeMap::new(),
            chart: Vec::new(),
        };

        let mut words = arguments.iter().flat_map(|argument| argument.splitn(2, '='));
        while let Some(word) = words.next() {
            let stage = stages.last().map_or("", |stage| stage.name);
            match word {
                "--gate" => options.length = Length::Gate,
                "--resume" => options.resumes = true,
                // The chart's scenarios may have the names of stages.
                _ if stage == "chart" && !["--binary", "--seed", "--for"].contains(&word) => {
                    options.chart.push(word.to_owned())
                }
                _ if word.starts_with('-') => {
                    options.set(stage, word, words.next().unwrap_or_default())?
                }
                _ => stages.push(find_stage(word)?),
            }
        }

        if options.resumes && !(options.values.is_empty() && options.chart.is_empty()) {
            bail!("--resume runs the stages as the gate does: omit it, or the stages' options");
        }
        Ok((stages, options))
    }

    fn set(&mut self, stage: &str, option: &str, value: &str) -> Result<()> {
        let invalid = || format!("invalid {option} {value:?}");
        let file = || std::fs::canonicalize(value).with_context(invalid);
        match option {
            "--binary" if stage == "architectures" => self.other_binary = Some(file()?),
            "--binary" => self.binary = file()?.into(),
            "--seed" => self.seed = parse_number(value).with_context(invalid)?,
            "--for" => self.length = Length::Soak(parse_duration(value).with_context(invalid)?),
            _ => {
                let found = STAGE_OPTIONS
                    .iter()
                    .find(|(name, stages, _)| *name == option && stages.contains(&stage));
                let (name, _, values) = found.with_context(|| {
                    format!("unexpected option {option}: see `cargo xtask help` for each stage's")
                })?;
                values.check(value).with_context(invalid)?;
                self.values.insert(name, value.to_owned());
            }
        }
        Ok(())
    }

    /// The binary under test. By default, it is a release build of HEAD as of the first call.
    pub(super) fn binary(&self) -> Result<PathBuf> {
        let binary = self.binary.get().cloned().map_or_else(dist::binary, Ok)?;
        Ok(self.binary.get_or_init(|| binary).clone())
    }

    /// Returns the value for this length.
    pub(super) fn select<T>(&self, gate: T, full: T) -> T {
        if self.length == Length::Gate { gate } else { full }
    }

    pub(super) fn duration(&self, gate_seconds: u64, full_seconds: u64) -> Duration {
        match self.length {
            Length::Soak(duration) => duration,
            _ => Duration::from_secs(self.select(gate_seconds, full_seconds)),
        }
    }

    pub(super) fn value<'a>(&'a self, option: &str, default: &'a str) -> &'a str {
        self.values.get(option).map_or(default, String::as_str)
    }
}

impl Values {
    fn check(&self, value: &str) -> Result<()> {
        match self {
            Values::Number => parse_number(value).map(drop),
            Values::AnyOf(names) if !value.split(',').all(|name| names.contains(&name)) => {
                Err(anyhow!("expected any of {}", names.join(",")))
            }
            _ => Ok(()),
        }
    }
}

fn find_stage(name: &str) -> Result<&'static Stage> {
    let names: Vec<&str> = STAGES.iter().map(|stage| stage.name).collect();
    STAGES
        .iter()
        .find(|stage| stage.name == name)
        .with_context(|| format!("unknown stage {name:?}: expected any of {}", names.join(", ")))
}

fn parse_number(text: &str) -> Result<u32> {
    text.parse()
        .ok()
        .filter(|number| (1..=NUMBER_MAX).contains(number))
        .with_context(|| format!("expected a number from 1 to {NUMBER_MAX}"))
}

fn parse_duration(text: &str) -> Result<Duration> {
    let parse = |(suffix, seconds)| {
        Some(Duration::from_secs(seconds) * parse_number(text.strip_suffix(suffix)?).ok()?)
    };
    [('s', 1), ('m', 60), ('h', 3_600)]
        .into_iter()
        .find_map(parse)
        .context("expected a duration such as 90s, 30m or 2h")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<(Vec<&'static str>, Options)> {
        let (stages, options) =
            Options::parse(&line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())?;
        Ok((stages.iter().map(|stage| stage.name).collect(), options))
    }

    #[test]
    fn options_follow_their_stage() {
        let (stages, options) =
            parse("flink faults --seconds=90 --seed 2 chart backup --for 2h").unwrap();
        assert_eq!(stages, ["flink", "faults", "chart"]);
        assert_eq!((options.seed, options.value("--seconds", "")), (2, "90"));
        assert_eq!(options.chart, ["backup"]);
        assert_eq!(options.duration(1, 2), Duration::from_secs(7_200));
    }

    #[test]
    fn each_run_has_a_new_seed() {
        assert_ne!(parse("").unwrap().1.seed, parse("").unwrap().1.seed);
    }

    #[test]
    fn invalid_arguments_are_rejected() {
        for rest in [
            "--products consul",
            "--products",
            "--seconds 0",
            "--seed x",
            "--binary /nonexistent",
            "--trials 1",
            "--for 5",
            "--resume --seconds 1",
            "x",
        ] {
            assert!(parse(&format!("faults {rest}")).is_err(), "{rest}");
        }
    }
}
