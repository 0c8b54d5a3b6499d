//! The entry points. Each one parses its command line, runs a command and reports its error.

pub(crate) mod etcdctl;
pub(crate) mod etcdutl;
pub(crate) mod quorate;
mod syntax;
#[cfg(test)]
mod tests;
mod usage_errors;

use crate::args::ToolCommand;
use crate::connection::API_VERSION;
use crate::dialect::Dialect;
use crate::error::Result;
use crate::output;
use std::process::ExitCode;

/// Returns the command-line definitions of `etcdctl` and `etcdutl`.
pub fn tool_definitions() -> [clap::Command; 2] {
    [etcdctl::definition(), etcdutl::definition()]
}

fn run_tool_command(mut root: clap::Command, command: ToolCommand) -> Result {
    let program = root.get_name().to_owned();
    match command {
        ToolCommand::Version => {
            let etcd = etcd_wire::version::SERVER;
            let quorate = cli::version::version();
            output::write(format!(
                "{program} version: {etcd}\nAPI version: {API_VERSION}\nquorate {quorate}\n"
            ))
        }
        ToolCommand::Completion { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut root, program, &mut script);
            output::write(script)
        }
    }
}

/// Reports the outcome of `etcdctl` or `etcdutl`.
fn exit_code(result: Result) -> ExitCode {
    result.map_or_else(|error| error.report(Dialect::Etcdctl), |()| ExitCode::SUCCESS)
}
