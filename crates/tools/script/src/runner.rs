//! Executes a script's commands in order.

use crate::args::Args;
use crate::command::Command;
use crate::commands;
use crate::protocol::{CommandResult, Protocol};
use crate::world::World;
use std::error::Error;

/// Runs scripts for one protocol.
pub struct Runner<P: Protocol> {
    pub(crate) world: World<P>,
}

impl<P: Protocol> Default for Runner<P> {
    fn default() -> Self {
        Runner { world: World::new() }
    }
}

impl<P: Protocol> Runner<P> {
    /// Runs a command and returns its output.
    pub fn run(&mut self, command: &Command) -> Result<String, Box<dyn Error>> {
        let outcome = self.execute(command);
        let output = self.world.transcript.finish();
        // Attach the output so far, which explains how a violation came about.
        outcome.map(|()| output.clone()).map_err(|error| FailedCommand { output, error }.into())
    }

    /// Runs a command and leaves its output in the transcript.
    pub(crate) fn execute(&mut self, command: &Command) -> CommandResult {
        commands::run(&mut self.world, &command.name, Args::of(command)).and_then(|()| self.world.check())
    }
}

/// A command that failed, with its output up to the failure.
#[derive(Debug)]
struct FailedCommand {
    output: String,
    error: Box<dyn Error>,
}

impl core::fmt::Display for FailedCommand {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        if self.output.is_empty() { write!(f, "{}", self.error) } else { write!(f, "{}\nafter\n{}", self.error, self.output) }
    }
}

impl Error for FailedCommand {}
