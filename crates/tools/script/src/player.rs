//! Runs scripts for a viewer. Every command returns its recorded steps, and no command can hang or crash the caller.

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
pub fn on_raft(bounds: ScriptLimits) -> Box<dyn Player> {
    watched::<Raft>(bounds)
}

/// Creates a player for ZooKeeper's Fast Leader Election and Zab.
pub fn on_zab(bounds: ScriptLimits) -> Box<dyn Player> {
    watched::<Zab>(bounds)
}

fn watched<P: Protocol>(bounds: ScriptLimits) -> Box<dyn Player> {
    let mut runner = Runner::<P>::default();
    runner.world.recorder = Some(Recorder::new(bounds));
    Box::new(runner)
}

impl<P: Protocol> Player for Runner<P> {
    fn run(&mut self, command: &Command) -> (Vec<RecordedStep>, Result<(), ScriptFailure>) {
        // Members assert their own invariants. A script that makes such an assertion fail has found a bug.
        let outcome = catch_unwind(AssertUnwindSafe(|| {
            self.world.may_go_on()?;
            self.carry_out(command)
        }));
        let mut scenes = catch_unwind(AssertUnwindSafe(|| self.world.take_scenes())).unwrap_or_default();
        if command.silent && matches!(outcome, Ok(Ok(()))) {
            scenes = Vec::from_iter(RecordedStep::of_all(scenes));
        }
        self.world.transcript.finish();
        let outcome = match outcome {
            Ok(outcome) => outcome.map_err(|error| ScriptFailure {
                broken: error.is::<Violation>() || error.is::<BusyLoop>(),
                // No protocol tolerates lost hard state. In production, an etcd member that lost its disk is barred from voting
                // (DESIGN 11).
                text: if error.is::<Violation>() && self.world.ghost.disk_lost {
                    format!("{error}: a member lost its disk and then voted without its previous state")
                } else {
                    error.to_string()
                },
            }),
            Err(panic) => {
                let said = panic.downcast_ref::<String>().cloned().or_else(|| Some((*panic.downcast_ref::<&str>()?).to_owned()));
                Err(ScriptFailure { broken: true, text: said.unwrap_or_else(|| "a member panicked".into()) })
            }
        };
        (scenes, outcome)
    }
}

/// The error that ended a script early.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ScriptFailure {
    /// `true` for an invariant violation, which is a bug. `false` for an invalid command or an exceeded limit.
    pub broken: bool,
    /// The error message.
    pub text: String,
}

/// Resource limits for a script.
#[derive(Clone, Copy, Debug)]
pub struct ScriptLimits {
    /// Maximum simulated time.
    pub span: Duration,
    /// Maximum number of delivered messages and fired timers.
    pub steps: u64,
    /// Maximum estimated size of the recording as JSON.
    pub bytes: usize,
    /// Wall-clock deadline.
    pub until: std::time::Instant,
}

impl ScriptLimits {
    pub(crate) fn check(&self, now: Instant, steps: u64, bytes: usize) -> Result<(), LimitExceeded> {
        if now.since(Instant::ZERO) > self.span {
            Err(LimitExceeded::Time(self.span))
        } else if steps > self.steps {
            Err(LimitExceeded::Steps(self.steps))
        } else if bytes > self.bytes {
            Err(LimitExceeded::Bytes(self.bytes))
        } else if std::time::Instant::now() > self.until {
            Err(LimitExceeded::Patience)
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
    Patience,
}

impl fmt::Display for LimitExceeded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LimitExceeded::Time(span) => {
                write!(f, "script exceeds the limit of {} simulated seconds", span.as_secs())
            }
            LimitExceeded::Steps(steps) => write!(f, "script exceeds the limit of {steps} messages and timers"),
            LimitExceeded::Bytes(bytes) => write!(f, "recording exceeds the limit of {} MB", bytes >> 20),
            LimitExceeded::Patience => write!(f, "script timed out; try a shorter script"),
        }
    }
}

impl Error for LimitExceeded {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recorded_step::ShownRole;
    use consensus::Chance;

    fn bounds() -> ScriptLimits {
        let until = std::time::Instant::now() + Duration::from_secs(60);
        ScriptLimits { span: Duration::from_secs(3600), steps: 100_000, bytes: 8 << 20, until }
    }

    fn play(stage: &mut dyn Player, line: &str) -> (Vec<RecordedStep>, Result<(), ScriptFailure>) {
        stage.run(&Command::read(line).expect("valid command"))
    }

    /// Runs commands that must succeed, and returns the frames of the last one.
    fn scenes(stage: &mut dyn Player, lines: &[&str]) -> Vec<RecordedStep> {
        let mut last = Vec::new();
        for line in lines {
            let (scenes, outcome) = play(stage, line);
            assert_eq!(outcome, Ok(()), "{line}");
            assert!(!scenes.is_empty(), "{line} recorded no frame");
            last = scenes;
        }
        last
    }

    #[test]
    fn an_election_is_seen_message_by_message() {
        let mut stage = on_raft(bounds());
        let timer = scenes(stage.as_mut(), &["cluster 3 election=150ms prevote=off", "expire 1"]);
        assert_eq!(timer.len(), 1);
        assert_eq!((timer[0].at, timer[0].members[0].role, timer[0].flying.len()), (165.0, ShownRole::Candidate, 2));
        let votes = scenes(stage.as_mut(), &["deliver"]);
        let asked: Vec<_> =
            votes.iter().filter_map(|scene| scene.moved.as_ref()).map(|sent| (sent.from, sent.to, sent.arrived)).collect();
        assert_eq!(asked, [(1, 2, Some(true)), (1, 3, Some(true))]);
        assert_eq!(votes[1].members[2].vote, Some(1));
        let led = scenes(stage.as_mut(), &["stabilize"]);
        let end = led.last().expect("last frame");
        assert_eq!(
            (end.members[0].role, end.members[1].follows, end.members[2].log[0].committed),
            (ShownRole::Leader, Some(1), true)
        );
    }

    #[test]
    fn what_is_lost_is_seen_by_itself() {
        let mut stage = on_raft(bounds());
        let crash = scenes(stage.as_mut(), &["cluster 3", "expire 1", "crash 2"]);
        let moved: Vec<_> =
            crash.iter().map(|scene| (scene.lines.len(), scene.moved.as_ref().and_then(|sent| sent.arrived))).collect();
        assert_eq!(moved, [(1, None), (1, Some(false))], "{crash:?}");
        let cut = scenes(stage.as_mut(), &["cut 1-3"]);
        assert_eq!((cut.len(), cut[0].cut.len()), (1, 2));
        // Heartbeats with no effect are recorded a few times, then only counted.
        let hum = scenes(stage.as_mut(), &["cluster 3", "run 2s", "run 5s"]);
        assert!(
            hum.len() < 20 && hum.last().is_some_and(|scene| scene.lines.concat().contains("Heartbeat delivered")),
            "{}",
            hum.len()
        );
    }

    #[test]
    fn a_command_in_parentheses_is_one_scene_with_the_reasons_and_the_losses() {
        let mut stage = on_raft(bounds());
        let led = scenes(stage.as_mut(), &["cluster 3", "(expire 1)", "(stabilize)"]);
        assert_eq!((led.len(), led[0].members[0].role, &led[0].moved), (1, ShownRole::Leader, &None));
        assert!(led[0].lines.contains(&"1: won the election of term 1: 2 of 3 votes".into()), "{:?}", led[0].lines);
        assert!(led[0].lines.iter().all(|line| !line.contains('→')), "{:?}", led[0].lines);
        let dropped = scenes(stage.as_mut(), &["cluster 3", "expire 1", "(drop to=2)"]);
        assert_eq!((dropped.len(), Vec::from_iter(&dropped[0].lost)), (1, vec![&(1, 2)]));
    }

    #[test]
    fn a_script_that_does_too_much_is_ended_with_the_bound() {
        for (bounds, why) in [
            (ScriptLimits { span: Duration::from_secs(9), ..bounds() }, "9 simulated seconds"),
            (ScriptLimits { steps: 50, ..bounds() }, "50 messages and timers"),
            (ScriptLimits { bytes: 1 << 20, ..bounds() }, "1 MB"),
            (ScriptLimits { until: std::time::Instant::now(), ..bounds() }, "timed out"),
        ] {
            let mut stage = on_zab(bounds);
            let ended = ["cluster 9"]
                .into_iter()
                .chain(["run 30s", "propose 9 \"x\""].into_iter().cycle())
                .take(10_000)
                .find_map(|line| play(stage.as_mut(), line).1.err());
            let fault = ended.expect("limit is reached");
            assert!(!fault.broken && fault.text.contains(why), "{fault:?}");
        }
    }

    #[test]
    fn bad_commands_are_refused_in_words() {
        for (line, why) in [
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
            let mut stage = on_raft(bounds());
            scenes(stage.as_mut(), &["cluster 3"]);
            let fault = play(stage.as_mut(), line).1.expect_err(line);
            assert!(!fault.broken && fault.text.contains(why), "{line}: {fault:?}");
        }
    }

    #[test]
    fn a_lost_disk_takes_its_promises_along() {
        let mut stage = on_raft(bounds());
        let lost = ["cluster 3", "run 2s", "isolate 3", "propose 1 \"x\"", "run 100ms", "kill 1", "wipe 2", "restart 2", "heal"];
        scenes(stage.as_mut(), &lost);
        let fault = play(stage.as_mut(), "run 5s").1.expect_err("3 is elected without x");
        assert!(fault.broken && fault.text.contains("leader 3 is missing committed entry (1, 2) \"x\": a member lost its disk"), "{fault:?}");
        // With no other failure, a wiped member catches up from its peers.
        scenes(stage.as_mut(), &["cluster 3", "run 2s", "propose 1 \"x\"", "run 100ms", "wipe 2", "restart 2", "run 1s"]);
    }

    /// Random scripts never violate an invariant or trigger a protocol assertion.
    #[test]
    fn no_script_breaks_a_promise() {
        for seed in 1..=50 {
            let mut chance = Chance::new(seed);
            let raft = chance.one_in(1, 2);
            let mut stage = if raft { on_raft(bounds()) } else { on_zab(bounds()) };
            let count = 1 + chance.below(5);
            let mut script = vec![format!("cluster {count}")];
            script.extend((0..60).map(|_| draw(&mut chance, count)));
            for (at, line) in script.iter().enumerate() {
                if let Err(fault) = play(stage.as_mut(), line).1 {
                    assert!(!fault.broken, "{}\n{}", script[..=at].join("\n"), fault.text);
                }
            }
        }
    }

    fn draw(chance: &mut Chance, count: u64) -> String {
        let mut member = || 1 + chance.below(count);
        let (one, other) = (member(), member());
        match chance.below(26) {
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
            21 => format!("change {one} \"add {}\"", 1 + chance.below(7)),
            22 => format!("change {one} \"remove {other}\""),
            23 => format!("join {}", 1 + chance.below(7)),
            24 => format!("disk {one} {}", if chance.one_in(1, 2) { "manual" } else { "instant" }),
            _ => "run 3s".into(),
        }
    }
}
