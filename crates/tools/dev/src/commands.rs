//! User commands for the cluster, from the keyboard or the web page.

use super::cluster_view::ProcessState;
use super::supervisor::Supervisor;
use super::writer;
use cli::processes::send;
use rustix::process::Signal;
use serde::Deserialize;
use std::time::Instant;

/// A command from the web page. Members are identified by name.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[serde(rename_all = "lowercase", deny_unknown_fields)]
pub(super) enum PageCommand {
    /// Kill a member with SIGKILL.
    Kill(String),
    /// Pause a member with SIGSTOP.
    Pause(String),
    /// Resume a paused member with SIGCONT.
    Continue(String),
    /// Restart a stopped member immediately.
    Start(String),
    /// Cut the link between two members.
    Cut([String; 2]),
    /// Heal the link between two members.
    Heal([String; 2]),
    /// Write this value once.
    Write(String),
    /// Enable or disable continuous writes.
    Steady(bool),
    /// Add a member.
    Add,
    /// Remove the member with this id, so that a repeated command removes no other.
    Remove(String),
}

impl Supervisor {
    /// Executes a command. Failures are reported in the event log.
    pub(super) fn execute(&mut self, command: PageCommand) {
        match command {
            PageCommand::Kill(name) => self.signal(&name, Signal::KILL),
            PageCommand::Pause(name) => self.signal(&name, Signal::STOP),
            PageCommand::Continue(name) => self.signal(&name, Signal::CONT),
            PageCommand::Start(name) => match self.find(&name) {
                Some(member) => self.restart_member(member),
                None => self.cluster.log(format!("unknown member {name}")),
            },
            PageCommand::Cut(names) => self.cut(&names, true),
            PageCommand::Heal(names) => self.cut(&names, false),
            PageCommand::Write(text) => {
                writer::write_once(self.target(), text, self.sender.clone())
            }
            PageCommand::Steady(on) => {
                self.feed.continuous_writes = on;
                self.background_writer =
                    on.then(|| writer::write_continuously(self.target(), self.sender.clone()));
            }
            PageCommand::Add => self.add_member(),
            PageCommand::Remove(id) => self.remove_member(id),
        }
    }

    /// Restarts a member immediately if it is down.
    pub(super) fn restart_member(&mut self, member: usize) {
        let is_down = self.cluster.members.get(member).is_some_and(|member| {
            !member.removed && matches!(member.state, ProcessState::Down { .. })
        });
        if is_down && self.spawn(member).is_err() {
            self.cluster.on_exit(member, "failed to start".to_owned(), None);
        }
    }

    fn signal(&mut self, name: &str, signal: Signal) {
        let member = self.cluster.members.iter_mut().find(|member| member.name == name);
        let Some((pid, member)) = member.and_then(|member| Some((member.managed_pid()?, member)))
        else {
            self.cluster.log(format!("{name} is not a running member started by `quorate dev`"));
            return;
        };
        let message = match signal {
            Signal::STOP if member.paused_at.replace(Instant::now()).is_none() => {
                Some("paused (SIGSTOP): it neither sends nor processes messages")
            }
            Signal::CONT if member.paused_at.take().is_some() => Some("resumed"),
            _ => None,
        };
        send(pid, signal);
        if let Some(message) = message {
            self.cluster.log(format!("{name} {message}"));
        }
    }

    fn find(&self, name: &str) -> Option<usize> {
        self.cluster.members.iter().position(|member| member.name == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_parse_from_json_and_invalid_ones_are_rejected() {
        let parse = |text: &str| serde_json::from_str::<PageCommand>(text);
        assert_eq!(parse(r#"{"kill":"m1"}"#).ok(), Some(PageCommand::Kill("m1".to_owned())));
        assert_eq!(parse(r#"{"steady":true}"#).ok(), Some(PageCommand::Steady(true)));
        assert_eq!(
            parse(r#"{"cut":["m1","m2"]}"#).ok(),
            Some(PageCommand::Cut(["m1".to_owned(), "m2".to_owned()]))
        );
        assert_eq!(parse(r#""add""#).ok(), Some(PageCommand::Add));
        for invalid in [
            r#"{"kill":1}"#,
            r#"{"cut":["m1"]}"#,
            r#"{"burn":"m1"}"#,
            r#"{"kill":"m1","pause":"m2"}"#,
            "{}",
            "",
        ] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }
}
