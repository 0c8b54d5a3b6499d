//! Executes a script's commands in order.

use crate::args::Args;
use crate::command::Command;
use crate::commands;
use crate::protocol::{CommandResult, Protocol};
use crate::view::ClusterView;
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

impl<P: Protocol> Clone for Runner<P> {
    /// Forks the cluster. The forks of a cluster with replicas may run commands in any order, but
    /// not at the same time.
    fn clone(&self) -> Self {
        Runner { world: self.world.fork() }
    }
}

impl<P: Protocol> Runner<P> {
    /// Creates a runner that formats no output, which is many times faster. `expire` needs the
    /// output.
    pub fn muted() -> Runner<P> {
        let mut runner = Runner::default();
        runner.world.transcript.is_muted = true;
        runner
    }

    /// Formats no further output, as in [`Runner::muted`].
    pub fn mute(&mut self) {
        self.world.transcript.finish();
        self.world.transcript.is_muted = true;
    }

    /// Runs a command and returns its output.
    pub fn run(&mut self, command: &Command) -> Result<String, Box<dyn Error>> {
        let outcome = self.execute(command);
        let output = self.world.transcript.finish();
        // Attach the output so far, which explains how a violation came about.
        outcome.map(|()| output.clone()).map_err(|error| FailedCommand { output, error }.into())
    }

    /// Runs a command without returning its output.
    pub fn execute(&mut self, command: &Command) -> CommandResult {
        self.world.begin_command();
        commands::run(&mut self.world, &command.name, Args::of(command))?;
        self.world.end_command()
    }

    /// Describes the cluster.
    pub fn view(&self) -> ClusterView {
        self.world.view()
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
        if self.output.is_empty() {
            write!(f, "{}", self.error)
        } else {
            write!(f, "{}\nafter\n{}", self.error, self.output)
        }
    }
}

impl Error for FailedCommand {}
