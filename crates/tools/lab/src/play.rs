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
const SCRIPT_TIMEOUT: Duration = Duration::from_millis(1500);
/// Timeout for a story. Stories are known to terminate, so this is generous enough for slow
/// machines.
const STORY_TIMEOUT: Duration = Duration::from_secs(60);

/// A script written by the user.
#[derive(Debug, Deserialize)]
pub(super) struct PlayScriptRequest {
    protocol: Protocol,
    commands: Vec<String>,
}

/// Records a user script as a single run with one step per command.
pub(super) fn script(script: &PlayScriptRequest) -> Recording {
    let steps = script
        .commands
        .iter()
        .map(|command| StoryStep { commands: vec![command.clone()], ..StoryStep::default() });
    let too_long = script
        .commands
        .iter()
        .position(|command| command.len() > COMMAND_BYTES_MAX)
        .unwrap_or(usize::MAX);
    let accepted = too_long.min(COMMANDS_MAX);
    let limit_error = (accepted < script.commands.len()).then(|| match accepted {
        COMMANDS_MAX => format!("script exceeds the limit of {COMMANDS_MAX} commands"),
        _ => format!("command exceeds the limit of {COMMAND_BYTES_MAX} bytes"),
    });
    let mut recording = play(
        script.protocol,
        vec![RecordedRun { steps: steps.take(accepted).collect(), ..RecordedRun::default() }],
        SCRIPT_TIMEOUT,
    );
    recording.fault = recording.fault.or(limit_error.map(|text| PlaybackError {
        take: 0,
        step: accepted,
        broken: false,
        text,
    }));
    recording
}

pub(super) fn story(story: &Story) -> Recording {
    play(story.protocol, runs(story), STORY_TIMEOUT)
}

/// Splits a story into its runs, one per `cluster` command, and names each run.
pub(super) fn runs(story: &Story) -> Vec<RecordedRun> {
    let mut runs: Vec<RecordedRun> = Vec::new();
    for step in story.steps() {
        if runs.is_empty() || step.commands.iter().any(|command| is_cluster(command)) {
            runs.push(RecordedRun::default());
        }
        runs.last_mut().expect("at least one run").steps.push(step);
    }
    for (recorded_run, (en, zh)) in runs.iter_mut().zip(story.run_names()) {
        recorded_run.en = en.into();
        recorded_run.zh = zh.into();
    }
    runs
}

/// Executes `runs` and fills in the recorded states of each step.
fn play(protocol: Protocol, runs: Vec<RecordedRun>, timeout: Duration) -> Recording {
    let deadline = Instant::now() + timeout;
    let limits = ScriptLimits {
        duration: Duration::from_secs(3600),
        steps: 200_000,
        bytes: 24 << 20,
        deadline,
    };
    let mut player = match protocol {
        Protocol::Raft => script::raft_player(limits),
        Protocol::Zab => script::zab_player(limits),
    };
    let mut recording =
        Recording { protocol, era: protocol.term_label().into(), takes: Vec::new(), fault: None };
    for (run_index, mut planned) in runs.into_iter().enumerate() {
        let steps = std::mem::take(&mut planned.steps);
        recording.takes.push(planned);
        for (step, mut planned) in steps.into_iter().enumerate() {
            let failure = run(player.as_mut(), &mut planned);
            let is_shown = failure.as_ref().is_none_or(|error| error.is_violation);
            if is_shown {
                recording.takes[run_index].steps.push(planned);
            }
            if let Some(error) = failure {
                recording.fault = Some(PlaybackError {
                    take: run_index,
                    step,
                    broken: error.is_violation,
                    text: error.text,
                });
                return recording;
            }
        }
    }
    recording
}

/// Runs a step's commands, stopping at the first failure.
fn run(player: &mut dyn Player, step: &mut StoryStep) -> Option<script::ScriptFailure> {
    for line in &step.commands {
        let command = match Command::parse(line) {
            Ok(command) => command,
            Err(syntax_error) => {
                return Some(script::ScriptFailure {
                    is_violation: false,
                    text: syntax_error.to_string(),
                });
            }
        };
        let (recorded_steps, outcome) = player.run(&command);
        step.moments.extend(recorded_steps);
        if let Err(error) = outcome {
            return Some(error);
        }
    }
    None
}

/// Whether `line` is a `cluster` command, which starts a new run.
fn is_cluster(line: &str) -> bool {
    Command::parse(line).is_ok_and(|command| command.name == "cluster")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn play_commands(protocol: Protocol, commands: &[&str]) -> Recording {
        script(&PlayScriptRequest {
            protocol,
            commands: commands.iter().map(|command| (*command).to_owned()).collect(),
        })
    }

    fn playback_error(recording: &Recording) -> (usize, bool, &str) {
        let playback_error = recording.fault.as_ref().expect("playback error");
        (playback_error.step, playback_error.broken, playback_error.text.as_str())
    }

    #[test]
    fn invalid_command_keeps_earlier_steps() {
        for (bad, expected) in [
            ("run 1 s", "invalid argument \"1\": expected a duration such as 150ms or 2s"),
            ("propose 1 <b>", "syntax error at \"<b>\""),
            ("", "a command"),
        ] {
            let recording = play_commands(Protocol::Raft, &["cluster 3", "run 2s", bad, "run 1s"]);
            assert_eq!(recording.takes[0].steps.len(), 2, "{bad}");
            assert!(recording.takes[0].steps.iter().all(|step| !step.moments.is_empty()));
            assert!(
                matches!(playback_error(&recording), (2, false, text) if text.contains(expected)),
                "{:?}",
                recording.fault
            );
        }
    }

    #[test]
    fn limit_errors_name_the_limit() {
        let long = "x".repeat(COMMAND_BYTES_MAX);
        let recording =
            play_commands(Protocol::Zab, &["cluster 3", &format!("propose 1 {long}"), "run 1s"]);
        assert_eq!(
            (recording.takes[0].steps.len(), playback_error(&recording)),
            (1, (1, false, "command exceeds the limit of 1000 bytes"))
        );
        let mut many = vec!["cluster 1"];
        many.resize(COMMANDS_MAX + 7, "heal");
        let recording = play_commands(Protocol::Raft, &many);
        assert_eq!(
            (recording.takes[0].steps.len(), playback_error(&recording)),
            (500, (500, false, "script exceeds the limit of 500 commands"))
        );
    }
}
