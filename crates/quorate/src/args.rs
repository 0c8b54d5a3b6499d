//! Command-line arguments. `quorate etcd` and `quorate zookeeper` parse theirs separately.

use crate::habits::Words;
use bench::args::BenchCommand;
use clap::error::ErrorKind;
use clap::{ArgMatches, Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use dev::args::DevArgs;
use lab::args::LabArgs;
use std::ffi::OsString;
use std::path::PathBuf;
use why::args::WhyArgs;
use zookeeper_client::ConnectionArgs;

/// One binary that replaces etcd and ZooKeeper.
#[derive(Parser)]
#[command(name = "quorate", version = cli::version::version(), max_term_width = 120, after_help = "Start here: quorate dev")]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Run a local cluster, one process per member, and show its leader (Ctrl-C stops it)
    Dev(DevArgs),
    /// Explore elections step by step in a browser, with guided scenarios and fault injection
    Lab(LabArgs),
    /// Validate a configuration and show its effect, without starting a server
    Check(CheckArgs),
    /// Run an etcd member, configured by etcd's flags, ETCD_* variables or YAML file (see quorate
    /// etcd --help)
    #[command(disable_help_flag = true)]
    Etcd {
        /// etcd's flags
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        flags: Vec<String>,
    },
    /// Run a ZooKeeper server, configured by zoo.cfg (see quorate zookeeper --help)
    #[command(disable_help_flag = true)]
    Zookeeper {
        /// zoo.cfg
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Run a member in a Kubernetes StatefulSet, and let the cluster manage its membership
    Pod {
        #[command(subcommand)]
        action: Box<pod::PodCommand>,
    },
    #[command(flatten)]
    EtcdClient(etcd_client::Command),
    /// Read and write a ZooKeeper tree
    Zk {
        #[command(flatten)]
        reach: Box<ConnectionArgs>,
        #[command(subcommand)]
        action: Box<zookeeper_client::ZkSubcommand>,
    },
    /// List the changes in a snapshot, a data directory or an archive: who, what and when
    Changes(Box<inspect::ChangesArgs>),
    /// Compare two snapshots, data directories, archives or running clusters
    Diff(Box<inspect::DiffArgs>),
    /// Verify and restore a continuous backup, or recover deleted data from it
    Backup {
        #[command(subcommand)]
        action: backup::BackupCommand,
    },
    /// Check the data directory of a stopped member for corruption
    #[command(
        after_help = salvage::VERIFY_HELP
    )]
    Verify(salvage::VerifyArgs),
    /// Copy the readable data of a stopped member to a new single member, and list what is lost
    #[command(
        after_help = salvage::SALVAGE_HELP
    )]
    Salvage(salvage::SalvageArgs),
    /// Explain why the leader changed, from the members' journals
    Why(WhyArgs),
    /// Benchmark Quorate, etcd or ZooKeeper
    Bench {
        #[command(subcommand)]
        action: BenchCommand,
    },
    /// Print a shell completion script
    Completion {
        /// Shell to generate the script for
        shell: clap_complete::Shell,
    },
    /// Print the version and the build details
    Version,
    /// Generate the man pages
    #[command(hide = true)]
    Manual {
        /// Output directory
        dir: PathBuf,
    },
    /// Generate the pages of docs/reference/
    #[command(hide = true)]
    Reference {
        /// Output directory
        dir: PathBuf,
    },
}

impl Cli {
    pub(crate) fn definition() -> clap::Command {
        crate::help::group_commands(
            Cli::command().mut_subcommand("zk", ConnectionArgs::add_output_option),
        )
    }

    /// Exits if the command line is invalid, or requests help.
    pub(crate) fn from_command_line(arguments: &[OsString]) -> Cli {
        let matches = Cli::definition()
            .try_get_matches_from(arguments)
            .unwrap_or_else(|error| Cli::try_habits(arguments, error));
        let mut cli = Cli::from_arg_matches(&matches)
            .unwrap_or_else(|error| error.format(&mut Cli::definition()).exit());
        if let (Command::Zk { reach, .. }, Some((_, matches))) =
            (&mut cli.command, matches.subcommand())
        {
            reach.apply_output_option(matches);
        }
        cli
    }

    /// Parses an invalid command line again in etcdctl's order, or exits with the best advice.
    fn try_habits(arguments: &[OsString], mut error: clap::Error) -> ArgMatches {
        if !error.use_stderr() {
            error.exit();
        }
        let Some((program, arguments)) = arguments.split_first() else { error.exit() };
        let words = Words::split(&Cli::definition(), arguments);
        if error.kind() == ErrorKind::UnknownArgument
            && let Some(reordered) = words.reordered()
        {
            match Cli::definition().try_get_matches_from(std::iter::once(program).chain(&reordered))
            {
                Ok(matches) => return matches,
                Err(reordered_error) => error = reordered_error,
            }
        }
        let Some(hint) = words.hint() else { error.exit() };
        // Omit clap's own suggestions, which compare spellings.
        eprintln!("{}\n\n  tip: {hint}", error.to_string().lines().next().unwrap_or_default());
        std::process::exit(error.exit_code())
    }

    /// Generates a shell completion script that omits hidden commands.
    pub(crate) fn completion(shell: clap_complete::Shell) -> Vec<u8> {
        let mut script = Vec::new();
        let all = Cli::definition();
        let visible = all.get_subcommands().filter(|command| !command.is_hide_set()).cloned();
        clap_complete::generate(
            shell,
            &mut clap::Command::new("quorate").subcommands(visible),
            "quorate",
            &mut script,
        );
        script
    }
}

#[derive(Args, Clone, Debug)]
pub(crate) struct CheckArgs {
    /// An etcd.yml, a zoo.cfg, a JAAS file, or a file of ETCD_* variables such as /etc/default/etcd
    /// [default: the current environment]
    pub(crate) file: Option<PathBuf>,
    /// Exit with status 1 if there are warnings
    #[arg(long)]
    pub(crate) strict: bool,
    /// etcd flags, after --
    #[arg(last = true)]
    pub(crate) flags: Vec<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::definition().debug_assert();
    }
}
