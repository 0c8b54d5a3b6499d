//! Shrinks a failing script, and prints it as a golden script.

use crate::run;
use crate::setup::Explored;
use script::{BusyLoop, Violation};
use std::error::Error;
use std::fmt::{self, Write};
use std::mem;

/// The lab's address, if its default port is free.
const LAB_URL: &str = "http://127.0.0.1:2300/";

/// A script whose last command fails.
pub(crate) struct Finding {
    pub(crate) commands: Vec<String>,
    pub(crate) failure: Failure,
}

#[derive(Debug)]
pub(crate) enum Failure {
    Violation(Box<Violation>),
    BusyLoop(BusyLoop),
    Panic {
        location: String,
        text: String,
    },
    /// The script is wrong, not the protocol.
    InvalidCommand(Box<dyn Error>),
}

impl Failure {
    pub(crate) fn of(error: Box<dyn Error>) -> Failure {
        let busy_loop =
            |error: Box<dyn Error>| error.downcast().map(|busy_loop| Failure::BusyLoop(*busy_loop));
        error
            .downcast()
            .map(Failure::Violation)
            .or_else(busy_loop)
            .unwrap_or_else(Failure::InvalidCommand)
    }

    pub(crate) fn is_fault(&self) -> bool {
        !matches!(self, Failure::InvalidCommand(_))
    }

    /// Whether both break the same rule.
    fn is_like(&self, other: &Failure) -> bool {
        match (self, other) {
            (Failure::Violation(one), Failure::Violation(other)) => match (&**one, &**other) {
                (
                    Violation::Checked { invariant: one, .. },
                    Violation::Checked { invariant: other, .. },
                ) => one == other,
                (one, other) => mem::discriminant(one) == mem::discriminant(other),
            },
            (Failure::Panic { location: one, .. }, Failure::Panic { location: other, .. }) => {
                one == other
            }
            _ => mem::discriminant(self) == mem::discriminant(other),
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Violation(violation) => violation.fmt(f),
            Failure::BusyLoop(busy_loop) => busy_loop.fmt(f),
            Failure::Panic { text, .. } => text.fmt(f),
            Failure::InvalidCommand(error) => error.fmt(f),
        }
    }
}

impl Finding {
    /// Runs a script, and returns it up to its first failure.
    pub(crate) fn replay<P: Explored>(mut commands: Vec<String>) -> Option<Finding> {
        let mut runner = run::runner_for::<P>(&commands);
        let mut outcomes = commands.iter().map(|command| run::execute(&mut runner, command));
        let (at, failure) =
            (0..).zip(&mut outcomes).find_map(|(at, outcome)| Some((at, outcome.err()?)))?;
        commands.truncate(at + 1);
        Some(Finding { commands, failure })
    }

    /// Removes commands and settings for as long as the same rule is broken.
    pub(crate) fn shrink<P: Explored>(mut self) -> Finding {
        loop {
            let is_alike = |smaller: &Finding| smaller.failure.is_like(&self.failure);
            let Some(smaller) =
                smaller_scripts(&self.commands).filter_map(Finding::replay::<P>).find(is_alike)
            else {
                return self;
            };
            self = smaller;
        }
    }

    pub(crate) fn golden_script(&self, protocol: &str) -> String {
        let mut link = format!("{LAB_URL}#{protocol}");
        for command in &self.commands {
            write!(link, "&{}", command.replace(' ', "+").replace('"', "%22"))
                .expect("a string accepts any text");
        }
        format!("# {}\n# In `quorate lab`: {link}\n{}\n---", self.failure, self.commands.join("\n"))
    }
}

/// Variants of a script without a range of commands, without a pair of commands, or without a
/// setting. Large cuts come first.
fn smaller_scripts(commands: &[String]) -> impl Iterator<Item = Vec<String>> {
    let count = commands.len();
    let without = move |is_removed: &dyn Fn(usize) -> bool| -> Vec<String> {
        (0..)
            .zip(commands)
            .filter(|&(at, _)| !is_removed(at))
            .map(|(_, command)| command.clone())
            .collect()
    };

    let lengths = std::iter::successors(Some(count / 2), |length| Some(length / 2))
        .take_while(|&length| length > 0);
    let ranges = lengths
        .flat_map(move |length| (1..count).step_by(length).map(move |start| start..start + length));
    let pairs =
        (1..count).flat_map(move |first| (first + 1..count).map(move |second| [first, second]));
    let words: Vec<&str> = commands[0].split(' ').collect();
    let with_fewer_settings = (2..words.len()).map(move |removed| {
        let cluster = [&words[..removed], &words[removed + 1..]].concat().join(" ");
        [cluster].into_iter().chain(commands[1..].iter().cloned()).collect()
    });

    ranges
        .map(move |range| without(&|at| range.contains(&at)))
        .chain(with_fewer_settings)
        .chain(pairs.map(move |pair| without(&|at| pair.contains(&at))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use script::Raft;

    /// Without Check Quorum, a leader that only sends keeps the others from electing a successor.
    #[test]
    fn finding_is_shrunk_to_a_script_that_fails_in_the_same_way() {
        let script = [
            "cluster 3 replica=on inflight=2 checkquorum=off",
            "run 2s",
            "propose 2 x",
            "stabilize",
            "kill 3",
            "read 1",
            "restart 3",
            "recover 2 3 others=send-only",
        ];
        let finding =
            Finding::replay::<Raft>(script.map(String::from).into()).unwrap().shrink::<Raft>();

        assert_eq!(
            finding.commands,
            ["cluster 3 replica=on checkquorum=off", "run 2s", "recover 2 3 others=send-only"]
        );
        let printed = finding.golden_script("raft");
        assert!(printed.starts_with("# a healthy quorum did not recover"), "{printed}");
        assert!(
            printed.contains("#raft&cluster+3+replica=on+checkquorum=off&run+2s&"),
            "{printed}"
        );
    }

    #[test]
    fn invalid_command_is_no_fault() {
        let finding = Finding::replay::<Raft>(vec![
            "cluster 3 replica=on".into(),
            "read 7".into(),
            "read 1".into(),
        ])
        .unwrap();
        assert!(!finding.failure.is_fault());
        assert_eq!(finding.commands.len(), 2);
    }
}
