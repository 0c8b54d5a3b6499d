//! The command line, except for `quorate etcd`, whose flags are etcd's and stand in `member::flags`, and `quorate zookeeper`.

use bench::args::BenchCommand;
use clap::{Args, CommandFactory, Parser, Subcommand};
use dev::args::DevArgs;
use lab::args::{LabArgs, SimArgs};
use std::path::PathBuf;
use why::args::WhyArgs;

/// One binary that replaces etcd and ZooKeeper.
#[derive(Parser)]
#[command(name = "quorate", version = cli::version::version(), max_term_width = 120, after_help = "Start here: quorate dev")]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// A cluster on this machine, one process per member; shows who leads, Ctrl-C ends it
    Dev(DevArgs),
    /// Elections step by step in a browser: stories, and a cluster to break and mend
    Lab(LabArgs),
    /// Say what a server would do with a configuration, without starting one
    Check(CheckArgs),
    /// One member, with etcd's own flags, ETCD_* variables and YAML file (see quorate etcd --help)
    #[command(disable_help_flag = true)]
    Etcd {
        /// etcd's flags
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        flags: Vec<String>,
    },
    /// One ZooKeeper server, with ZooKeeper's own zoo.cfg (see quorate zookeeper --help)
    #[command(disable_help_flag = true)]
    Zookeeper {
        /// zoo.cfg
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    #[command(flatten)]
    EtcdClient(etcd_client::Command),
    /// Read and write a ZooKeeper tree
    Zk {
        #[command(flatten)]
        reach: zookeeper_client::ConnectionArgs,
        #[command(subcommand)]
        action: zookeeper_client::ZkSubcommand,
    },
    /// Explain why the leader changed, from the members' journals
    Why(WhyArgs),
    /// Run, replay and explain simulated clusters by seed
    Sim(SimArgs),
    /// Measure, ours or theirs
    Bench {
        #[command(subcommand)]
        action: BenchCommand,
    },
    /// Print a shell's completion script
    Completion {
        /// Which shell
        shell: clap_complete::Shell,
    },
    /// Prints the table of etcd's flags, as docs/reference/ has it
    #[command(hide = true)]
    FlagTable,
    /// Prints the table of zoo.cfg's keys, as docs/reference/ has it
    #[command(hide = true)]
    KeyTable,
    /// Writes the manual pages
    #[command(hide = true)]
    Manual {
        /// Into this folder
        folder: PathBuf,
    },
    /// Writes the pages of docs/reference/
    #[command(hide = true)]
    Reference {
        /// Into this folder
        folder: PathBuf,
    },
}

impl Cli {
    /// A shell's completion script, without the commands that are hidden.
    pub(crate) fn completion(shell: clap_complete::Shell) -> Vec<u8> {
        let mut script = Vec::new();
        let all = Cli::command();
        let shown = all.get_subcommands().filter(|command| !command.is_hide_set()).cloned();
        clap_complete::generate(shell, &mut clap::Command::new("quorate").subcommands(shown), "quorate", &mut script);
        script
    }
}

#[derive(Args, Clone, Debug)]
pub(crate) struct CheckArgs {
    /// An etcd.yml, a zoo.cfg, or a file of ETCD_* variables such as /etc/default/etcd [default: the variables that are set]
    pub(crate) file: Option<PathBuf>,
    /// etcd's flags, behind --
    #[arg(last = true)]
    pub(crate) flags: Vec<String>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }
}
