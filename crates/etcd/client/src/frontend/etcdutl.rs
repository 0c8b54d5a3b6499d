//! `etcdutl`, with the flags, output and exit codes of etcd 3.6.

use super::syntax::{self, Parsed};
use super::{exit_code, run_tool_command};
use crate::args::arguments_of;
use crate::args::etcdutl::{Etcdutl, EtcdutlCommand};
use crate::args::options::EtcdctlOptions;
use crate::args::snapshot::SnapshotFileCommand;
use crate::commands::{offline, restore};
use crate::dialect::Dialect;
use crate::error::Result;
use crate::output::{self, Printer};
use clap::{Command, CommandFactory};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::process::ExitCode;

/// Runs `etcdutl` with the arguments that follow the program name.
pub fn etcdutl(arguments: &[OsString]) -> ExitCode {
    exit_code(syntax::parse(&definition(), arguments, &BTreeMap::new()).and_then(|parsed| {
        match parsed {
            Parsed::Help(text) => output::write(text),
            Parsed::Command(line) => execute(line),
        }
    }))
}

pub(super) fn definition() -> Command {
    // Scripts that share their options between the two tools get a warning instead of an error.
    let unused =
        arguments_of::<EtcdctlOptions>().into_iter().filter(|arg| arg.get_id() != "write_out");
    syntax::define("etcdutl", Etcdutl::command().args(unused.map(|arg| arg.hide(true))))
}

fn execute(Etcdutl { command, write_out, timeout }: Etcdutl) -> Result {
    let printer = Printer::new(Dialect::Etcdctl, write_out, false);
    match command {
        EtcdutlCommand::Snapshot(SnapshotFileCommand::Status { file }) => {
            offline::status(&printer, &file, timeout)
        }
        EtcdutlCommand::Snapshot(SnapshotFileCommand::Restore(args)) => {
            restore::run(&args, Dialect::Etcdctl)
        }
        EtcdutlCommand::Defrag { data_dir } => offline::defragment(&data_dir, timeout),
        EtcdutlCommand::Hashkv { file, rev } => offline::hash(&printer, &file, rev, timeout),
        EtcdutlCommand::Migrate { data_dir, target_version, force } => {
            offline::migrate(&data_dir, &target_version, force, timeout)
        }
        EtcdutlCommand::Tool(command) => run_tool_command(definition(), command),
    }
}
