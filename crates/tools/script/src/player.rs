//! Runs scripts for a viewer. Every command returns its recorded steps, and no command can hang or
//! crash the caller.

use crate::command::Command;
use crate::invariant::Violation;
use crate::protocol::Protocol;
use crate::raft::Raft;
use crate::recorded_step::RecordedStep;
use crate::recorder::Recorder;
use crate::runner::Runner;
use crate::world::BusyLoop;
use crate::zab::Zab;
use consensus::Instant;
use core::fmt;
use core::time::Duration;
use std::error::Error;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Runs commands and records their steps.
pub trait Player {
    /// Runs a command and returns the recorded steps, even if it fails partway.
    fn run(&mut self, command: &Command) -> (Vec<RecordedStep>, Result<(), ScriptFailure>);
}

/// Creates a player for Raft.
pub fn raft_player(limits: ScriptLimits) -> Box<dyn Player> {
    recording_runner::<Raft>(limits)
}

/// Creates a player for ZooKeeper's Fast Leader Election and Zab.
pub fn zab_player(limits: ScriptLimits) -> Box<dyn Player> {
    recording_runner::<Zab>(limits)
}

fn recording_runner<P: Protocol>(limits: ScriptLimits) -> Box<dyn Player> {
    let mut runner = Runner::<P>::default();
    runner.world.recorder = Some(Recorder::new(limits));
    Box::new(runner)
}

impl<P: Protocol> Player for Runner<P> {
    fn run(&mut self, command: &Command) -> (Vec<RecordedStep>, Result<(), ScriptFailure>) {
        // Members assert their own invariants. A script that makes such an assertion fail has found
        // a bug.
        let outcome = catch_unwind(AssertUnwindSafe(|| {
            self.world.check_limits()?;
            self.execute(command)
        }));
        let mut frames =
            catch_unwind(AssertUnwindSafe(|| self.world.take_frames())).unwrap_or_default();
        if command.silent && matches!(outcome, Ok(Ok(()))) {
            frames = Vec::from_iter(RecordedStep::merge(frames));
        }
        self.world.transcript.finish();
        let outcome = match outcome {
            Ok(outcome) => outcome.map_err(|error| ScriptFailure {
                is_violation: error.is::<Violation>() || error.is::<BusyLoop>(),
                // No protocol tolerates lost hard state. In production, an etcd member that lost
                // its disk is barred from voting (DESIGN: identity).
                text: if error.is::<Violation>() && self.world.checker.disk_lost {
                    format!(
                        "{error}: a member lost its disk and then voted without its previous state"
                    )
                } else {
                    error.to_string()
                },
            }),
            Err(panic) => {
                let message = panic
                    .downcast_ref::<String>()
                    .cloned()
                    .or_else(|| Some((*panic.downcast_ref::<&str>()?).to_owned()));
                Err(ScriptFailure {
                    is_violation: true,
                    text: message.unwrap_or_else(|| "a member panicked".into()),
                })
            }
        };
        (frames, outcome)
    }
}

/// The error that ended a script early.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ScriptFailure {
    /// `true` for an invariant violation, which is a bug. `false` for an invalid command or an
    /// exceeded limit.
    pub is_violation: bool,
    /// The error message.
    pub text: String,
}

/// Resource limits for a script.
#[derive(Clone, Copy, Debug)]
pub struct ScriptLimits {
    /// Maximum simulated time.
    pub duration: Duration,
    /// Maximum number of delivered messages and fired timers.
    pub steps: u64,
    /// Maximum estimated size of the recording as JSON.
    pub bytes: usize,
    /// Wall-clock deadline.
    pub deadline: std::time::Instant,
}

impl ScriptLimits {
    pub(crate) fn check(
        &self,
        now: Instant,
        steps: u64,
        bytes: usize,
    ) -> Result<(), LimitExceeded> {
        if now.since(Instant::ZERO) > self.duration {
            Err(LimitExceeded::Time(self.duration))
        } else if steps > self.steps {
            Err(LimitExceeded::Steps(self.steps))
        } else if bytes > self.bytes {
            Err(LimitExceeded::Bytes(self.bytes))
        } else if std::time::Instant::now() > self.deadline {
            Err(LimitExceeded::Timeout)
        } else {
            Ok(())
        }
    }
}

/// The limit that a script exceeded.
#[derive(Debug)]
pub(crate) enum LimitExceeded {
    Time(Duration),
    Steps(u64),
    Bytes(usize),
    Timeout,
}

impl fmt::Display for LimitExceeded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LimitExceeded::Time(duration) => {
                write!(f, "script exceeds the limit of {} simulated seconds", duration.as_secs())
            }
            LimitExceeded::Steps(steps) => {
                write!(f, "script exceeds the limit of {steps} messages and timers")
            }
            LimitExceeded::Bytes(bytes) => {
                write!(f, "recording exceeds the limit of {} MB", bytes >> 20)
            }
            LimitExceeded::Timeout => write!(f, "script timed out; try a shorter script"),
        }
    }
}

impl Error for LimitExceeded {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recorded_step::DisplayRole;
    use consensus::Rng;

    fn limits() -> ScriptLimits {
        let deadline = std::time::Instant::now() + Duration::from_secs(60);
        ScriptLimits {
            duration: Duration::from_secs(3600),
            steps: 100_000,
            bytes: 8 << 20,
            deadline,
        }
    }

    fn play(player: &mut dyn Player, line: &str) -> (Vec<RecordedStep>, Result<(), ScriptFailure>) {
        player.run(&Command::parse(line).expect("valid command"))
    }

    /// Runs commands that must succeed, and returns the frames of the last one.
    fn frames(player: &mut dyn Player, lines: &[&str]) -> Vec<RecordedStep> {
        let mut last = Vec::new();
        for line in lines {
            let (frames, outcome) = play(player, line);
            assert_eq!(outcome, Ok(()), "{line}");
            assert!(!frames.is_empty(), "{line} recorded no frame");
            last = frames;
        }
        last
    }

    #[test]
    fn election_is_recorded_per_message() {
        let mut player = raft_player(limits());
        let timer = frames(player.as_mut(), &["cluster 3 election=150ms prevote=off", "expire 1"]);
        assert_eq!(timer.len(), 1);
        assert_eq!(
            (timer[0].at, timer[0].members[0].role, timer[0].flying.len()),
            (165.0, DisplayRole::Candidate, 2)
        );
        let votes = frames(player.as_mut(), &["deliver"]);
        let requests: Vec<_> = votes
            .iter()
            .filter_map(|frame| frame.moved.as_ref())
            .map(|sent| (sent.from, sent.to, sent.arrived))
            .collect();
        assert_eq!(requests, [(1, 2, Some(true)), (1, 3, Some(true))]);
        assert_eq!(votes[1].members[2].vote, Some(1));
        let elected = frames(player.as_mut(), &["stabilize"]);
        let end = elected.last().expect("last frame");
        assert_eq!(
            (end.members[0].role, end.members[1].follows, end.members[2].log[0].committed),
            (DisplayRole::Leader, Some(1), true)
        );
    }

    #[test]
    fn each_dropped_message_gets_a_frame() {
        let mut player = raft_player(limits());
        let crash = frames(player.as_mut(), &["cluster 3", "expire 1", "crash 2"]);
        let moved: Vec<_> = crash
            .iter()
            .map(|frame| (frame.lines.len(), frame.moved.as_ref().and_then(|sent| sent.arrived)))
            .collect();
        assert_eq!(moved, [(1, None), (1, Some(false))], "{crash:?}");
        let cut = frames(player.as_mut(), &["cut 1-3"]);
        assert_eq!((cut.len(), cut[0].cut.len()), (1, 2));
        // Heartbeats with no effect are recorded a few times, then only counted.
        let steady_state = frames(player.as_mut(), &["cluster 3", "run 2s", "run 5s"]);
        assert!(
            steady_state.len() < 20
                && steady_state
                    .last()
                    .is_some_and(|frame| frame.lines.concat().contains("Heartbeat delivered")),
            "{}",
            steady_state.len()
        );
    }

    #[test]
    fn silent_command_is_one_frame_with_decisions_and_drops() {
        let mut player = raft_player(limits());
        let elected = frames(player.as_mut(), &["cluster 3", "(expire 1)", "(stabilize)"]);
        assert_eq!(
            (elected.len(), elected[0].members[0].role, &elected[0].moved),
            (1, DisplayRole::Leader, &None)
        );
        assert!(
            elected[0].lines.contains(&"1: won the election of term 1: 2 of 3 votes".into()),
            "{:?}",
            elected[0].lines
        );
        assert!(elected[0].lines.iter().all(|line| !line.contains('→')), "{:?}", elected[0].lines);
        let dropped = frames(player.as_mut(), &["cluster 3", "expire 1", "(drop to=2)"]);
        assert_eq!((dropped.len(), Vec::from_iter(&dropped[0].lost)), (1, vec![&(1, 2)]));
    }

    #[test]
    fn exceeded_limit_is_reported() {
        for (limits, expected) in [
            (ScriptLimits { duration: Duration::from_secs(9), ..limits() }, "9 simulated seconds"),
            (ScriptLimits { steps: 50, ..limits() }, "50 messages and timers"),
            (ScriptLimits { bytes: 1 << 20, ..limits() }, "1 MB"),
            (ScriptLimits { deadline: std::time::Instant::now(), ..limits() }, "timed out"),
        ] {
            let mut player = zab_player(limits);
            let first_failure = ["cluster 9"]
                .into_iter()
                .chain(["run 30s", "propose 9 \"x\""].into_iter().cycle())
                .take(10_000)
                .find_map(|line| play(player.as_mut(), line).1.err());
            let failure = first_failure.expect("limit is reached");
            assert!(!failure.is_violation && failure.text.contains(expected), "{failure:?}");
        }
    }

    #[test]
    fn invalid_commands_have_descriptive_errors() {
        for (line, expected) in [
            ("cluster 10", "invalid argument \"10\": expected a member count from 1 to 9"),
            ("cluster 3 gravity=off", "invalid argument \"gravity\": expected a known setting"),
            ("cluster 3 heartbeat=0ms", "a nonzero duration"),
            ("run 5000s", "at most one hour"),
            ("log 1 2x2 1x1", "nondecreasing terms"),
            ("log 1 1x1001", "at most 1000 entries"),
            ("log 1 5x1 term=2", "at least the term of the last entry"),
            ("change 1 \"add 10\"", "member ids from 1 to 9"),
            ("join 10", "a member id from 1 to 9"),
            ("join 3", "an unused member id"),
            ("propose 8 \"x\"", "unknown member 8"),
            ("dance", "unknown command \"dance\""),
            ("pause 1 now", "invalid argument \"now\": expected a member id"),
        ] {
            let mut player = raft_player(limits());
            frames(player.as_mut(), &["cluster 3"]);
            let failure = play(player.as_mut(), line).1.expect_err(line);
            assert!(
                !failure.is_violation && failure.text.contains(expected),
                "{line}: {failure:?}"
            );
        }
    }

    #[test]
    fn disk_loss_can_violate_leader_completeness() {
        let mut player = raft_player(limits());
        let lost = [
            "cluster 3",
            "run 2s",
            "isolate 3",
            "propose 1 \"x\"",
            "run 100ms",
            "kill 1",
            "wipe 2",
            "restart 2",
            "heal",
        ];
        frames(player.as_mut(), &lost);
        let failure = play(player.as_mut(), "run 5s").1.expect_err("3 is elected without x");
        assert!(
            failure.is_violation
                && failure.text.contains(
                    "leader 3 is missing committed entry (1, 2) \"x\": a member lost its disk"
                ),
            "{failure:?}"
        );
        // With no other failure, a wiped member catches up from its peers.
        frames(
            player.as_mut(),
            &[
                "cluster 3",
                "run 2s",
                "propose 1 \"x\"",
                "run 100ms",
                "wipe 2",
                "restart 2",
                "run 1s",
            ],
        );
    }

    /// Random scripts never violate an invariant or trigger a protocol assertion.
    #[test]
    fn random_scripts_preserve_invariants() {
        for seed in 1..=50 {
            let mut rng = Rng::new(seed);
            let raft = rng.one_in(1, 2);
            let mut player = if raft { raft_player(limits()) } else { zab_player(limits()) };
            let count = 1 + rng.below(5);
            let mut script = vec![format!("cluster {count}")];
            script.extend((0..60).map(|_| random_command(&mut rng, count)));
            for (at, line) in script.iter().enumerate() {
                if let Err(failure) = play(player.as_mut(), line).1 {
                    assert!(
                        !failure.is_violation,
                        "{}\n{}",
                        script[..=at].join("\n"),
                        failure.text
                    );
                }
            }
        }
    }

    fn random_command(rng: &mut Rng, count: u64) -> String {
        let mut member = || 1 + rng.below(count);
        let one = member();
        let other = member();
        match rng.below(26) {
            0 => format!("crash {one}"),
            1 => format!("kill {one}"),
            2..=4 => format!("restart {one}"),
            5 => format!("pause {one}"),
            6 | 7 => format!("resume {one}"),
            8 => format!("cut {one}-{other}"),
            9 => format!("isolate {one}"),
            10 | 11 => "heal".into(),
            12 => "deliver".into(),
            13 => format!("deliver to={one} count=1"),
            14 => format!("expire {one}"),
            15 => format!("propose {one} \"x\""),
            16 => format!("read {one}"),
            17 => "stabilize".into(),
            18 => format!("transfer {one} {other}"),
            19 => format!("snapshot {one}"),
            20 => format!("refuse {one} at {other}"),
            21 => format!("change {one} \"add {}\"", 1 + rng.below(7)),
            22 => format!("change {one} \"remove {other}\""),
            23 => format!("join {}", 1 + rng.below(7)),
            24 => format!("disk {one} {}", if rng.one_in(1, 2) { "manual" } else { "instant" }),
            _ => "run 3s".into(),
        }
    }
}
