//! User commands for the cluster, from the keyboard or the web page.

use super::board::ProcessState;
use super::supervisor::Supervisor;
use super::writer;
use cli::processes::send;
use rustix::process::Signal;
use serde::Deserialize;

/// A command from the web page. Members are identified by name.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[serde(rename_all = "lowercase", deny_unknown_fields)]
pub(super) enum PageCommand {
    /// End a member's process without a warning.
    Kill(String),
    /// Let it hang …
    Pause(String),
    /// … and go on.
    Continue(String),
    /// Start it again now.
    Start(String),
    /// Cut the link between two members …
    Cut([String; 2]),
    /// … and heal it.
    Heal([String; 2]),
    /// Write this text once.
    Write(String),
    /// Write all the time, or no longer.
    Steady(bool),
    /// Add a member.
    Add,
    /// Remove the last one.
    Remove,
}

impl Supervisor {
    /// Does it, or says why not where everybody reads what happens.
    pub(super) fn obey(&mut self, order: PageCommand) {
        match order {
            PageCommand::Kill(name) => self.signal(&name, Signal::KILL),
            PageCommand::Pause(name) => self.signal(&name, Signal::STOP),
            PageCommand::Continue(name) => self.signal(&name, Signal::CONT),
            PageCommand::Start(name) => match self.find(&name) {
                Some(member) => self.start_again(member),
                None => self.board.say(format!("nobody here is called {name}")),
            },
            PageCommand::Cut(names) => self.cut(&names, true),
            PageCommand::Heal(names) => self.cut(&names, false),
            PageCommand::Write(text) => writer::write_once(self.target(), text, self.sender.clone()),
            PageCommand::Steady(on) => {
                self.feed.writes_steadily = on;
                self.steady = on.then(|| writer::write_steadily(self.target(), self.sender.clone()));
            }
            PageCommand::Add => self.add_member(),
            PageCommand::Remove => self.remove_member(),
        }
    }

    /// Starts a dead member now.
    pub(super) fn start_again(&mut self, member: usize) {
        let is_down = self
            .board
            .members
            .get(member)
            .is_some_and(|member| !member.removed && matches!(member.state, ProcessState::Down { .. }));
        if is_down && self.spawn(member).is_err() {
            self.board.ended(member, "cannot be started".to_owned(), None);
        }
    }

    fn signal(&mut self, name: &str, signal: Signal) {
        let Some(pid) = self.find(name).and_then(|member| self.board.members[member].own_pid()) else {
            self.board.say(format!("no process that was started here is called {name}"));
            return;
        };
        let said = match signal {
            Signal::STOP if self.feed.paused.insert(pid) => Some("is paused: it hears and says nothing, and does not know it"),
            Signal::CONT if self.feed.paused.remove(&pid) => Some("goes on"),
            _ => None,
        };
        send(pid, signal);
        if let Some(said) = said {
            self.board.say(format!("{name} {said}"));
        }
    }

    fn find(&self, name: &str) -> Option<usize> {
        self.board.members.iter().position(|member| member.name == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn orders_are_json_and_what_is_none_is_refused() {
        let read = |text: &str| serde_json::from_str::<PageCommand>(text);
        assert_eq!(read(r#"{"kill":"m1"}"#).ok(), Some(PageCommand::Kill("m1".to_owned())));
        assert_eq!(read(r#"{"steady":true}"#).ok(), Some(PageCommand::Steady(true)));
        assert_eq!(read(r#"{"cut":["m1","m2"]}"#).ok(), Some(PageCommand::Cut(["m1".to_owned(), "m2".to_owned()])));
        assert_eq!(read(r#""add""#).ok(), Some(PageCommand::Add));
        for none in [r#"{"kill":1}"#, r#"{"cut":["m1"]}"#, r#"{"burn":"m1"}"#, r#"{"kill":"m1","pause":"m2"}"#, "{}", ""] {
            assert!(read(none).is_err(), "{none}");
        }
    }
}
