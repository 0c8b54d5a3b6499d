//! Runs stories and user scripts under resource limits.

use super::recording::{PlaybackError, Protocol, RecordedRun, Recording, StoryStep};
use super::stories::Story;
use script::{Command, Player, ScriptLimits};
use serde::Deserialize;
use std::time::{Duration, Instant};

/// Maximum number of commands in a script.
const COMMANDS_MAX: usize = 500;
/// Maximum length of a command.
const COMMAND_BYTES_MAX: usize = 1000;
/// Wall-clock timeout for a user script.
const PATIENCE: Duration = Duration::from_millis(1500);
/// Timeout for a story. Stories are known to terminate, so this is generous enough for slow machines.
const STORY_PATIENCE: Duration = Duration::from_secs(60);

/// A script written by the user.
#[derive(Debug, Deserialize)]
pub(super) struct PlayScriptRequest {
    protocol: Protocol,
    commands: Vec<String>,
}

/// Records a user script as a single run with one step per command.
pub(super) fn script(script: &PlayScriptRequest) -> Recording {
    let steps = script.commands.iter().map(|command| StoryStep { commands: vec![command.clone()], ..StoryStep::default() });
    let too_long = script.commands.iter().position(|command| command.len() > COMMAND_BYTES_MAX).unwrap_or(usize::MAX);
    let kept = too_long.min(COMMANDS_MAX);
    let refused = (kept < script.commands.len()).then(|| match kept {
        COMMANDS_MAX => format!("script exceeds the limit of {COMMANDS_MAX} commands"),
        _ => format!("command exceeds the limit of {COMMAND_BYTES_MAX} bytes"),
    });
    let mut film =
        play(script.protocol, vec![RecordedRun { steps: steps.take(kept).collect(), ..RecordedRun::default() }], PATIENCE);
    film.fault = film.fault.or(refused.map(|text| PlaybackError { take: 0, step: kept, broken: false, text }));
    film
}

pub(super) fn story(story: &Story) -> Recording {
    play(story.protocol, takes(story), STORY_PATIENCE)
}

/// Splits a story into its runs, one per `cluster` command, and names each run.
pub(super) fn takes(story: &Story) -> Vec<RecordedRun> {
    let mut takes: Vec<RecordedRun> = Vec::new();
    for step in story.steps() {
        if takes.is_empty() || step.commands.iter().any(|command| is_cluster(command)) {
            takes.push(RecordedRun::default());
        }
        takes.last_mut().expect("at least one run").steps.push(step);
    }
    for (take, (en, zh)) in takes.iter_mut().zip(story.cases()) {
        (take.en, take.zh) = (en.into(), zh.into());
    }
    takes
}

/// Executes `runs` and fills in the recorded states of each step.
fn play(protocol: Protocol, takes: Vec<RecordedRun>, patience: Duration) -> Recording {
    let until = Instant::now() + patience;
    let bounds = ScriptLimits { span: Duration::from_secs(3600), steps: 200_000, bytes: 24 << 20, until };
    let mut stage = match protocol {
        Protocol::Raft => script::on_raft(bounds),
        Protocol::Zab => script::on_zab(bounds),
    };
    let mut film = Recording { protocol, era: protocol.era().into(), takes: Vec::new(), fault: None };
    for (take, mut planned) in takes.into_iter().enumerate() {
        let steps = std::mem::take(&mut planned.steps);
        film.takes.push(planned);
        for (step, mut planned) in steps.into_iter().enumerate() {
            let ended = run(stage.as_mut(), &mut planned);
            let is_shown = ended.as_ref().is_none_or(|fault| fault.broken);
            if is_shown {
                film.takes[take].steps.push(planned);
            }
            if let Some(fault) = ended {
                film.fault = Some(PlaybackError { take, step, broken: fault.broken, text: fault.text });
                return film;
            }
        }
    }
    film
}

/// Runs a step's commands, stopping at the first failure.
fn run(stage: &mut dyn Player, step: &mut StoryStep) -> Option<script::ScriptFailure> {
    for line in &step.commands {
        let command = match Command::read(line) {
            Ok(command) => command,
            Err(unreadable) => return Some(script::ScriptFailure { broken: false, text: unreadable.to_string() }),
        };
        let (moments, outcome) = stage.run(&command);
        step.moments.extend(moments);
        if let Err(fault) = outcome {
            return Some(fault);
        }
    }
    None
}

/// Whether `line` is a `cluster` command, which starts a new run.
fn is_cluster(line: &str) -> bool {
    Command::read(line).is_ok_and(|command| command.name == "cluster")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn played(protocol: Protocol, commands: &[&str]) -> Recording {
        script(&PlayScriptRequest { protocol, commands: commands.iter().map(|command| (*command).to_owned()).collect() })
    }

    fn fault(film: &Recording) -> (usize, bool, &str) {
        let fault = film.fault.as_ref().expect("playback error");
        (fault.step, fault.broken, fault.text.as_str())
    }

    #[test]
    fn a_command_that_cannot_be_leaves_what_was_before_it() {
        for (bad, why) in [
            ("run 1 s", "invalid argument \"1\": expected a duration such as 150ms or 2s"),
            ("propose 1 <b>", "syntax error at \"<b>\""),
            ("", "a command"),
        ] {
            let film = played(Protocol::Raft, &["cluster 3", "run 2s", bad, "run 1s"]);
            assert_eq!(film.takes[0].steps.len(), 2, "{bad}");
            assert!(film.takes[0].steps.iter().all(|step| !step.moments.is_empty()));
            assert!(matches!(fault(&film), (2, false, text) if text.contains(why)), "{:?}", film.fault);
        }
    }

    #[test]
    fn scripts_have_bounds_and_say_which() {
        let long = "x".repeat(COMMAND_BYTES_MAX);
        let film = played(Protocol::Zab, &["cluster 3", &format!("propose 1 {long}"), "run 1s"]);
        assert_eq!((film.takes[0].steps.len(), fault(&film)), (1, (1, false, "command exceeds the limit of 1000 bytes")));
        let mut many = vec!["cluster 1"];
        many.resize(COMMANDS_MAX + 7, "heal");
        let film = played(Protocol::Raft, &many);
        assert_eq!((film.takes[0].steps.len(), fault(&film)), (500, (500, false, "script exceeds the limit of 500 commands")));
    }
}
