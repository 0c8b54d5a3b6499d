//! The etcd client subcommands of `quorate`.

use crate::args::cluster::MemberCommand;
use crate::args::options::QuorateOptions;
use crate::args::{QuorateCommand, SharedCommand, arguments_of};
use crate::commands::source::{self, OpenSource, Source};
use crate::commands::{
    self, Context, block_on, endpoint, maintenance, recover, restore, status, watch,
};
use crate::connection::Policy;
use crate::dialect::Dialect;
use crate::error::Error;
use crate::output::Format;
use clap::parser::ValueSource;
use clap::{ArgMatches, FromArgMatches, Subcommand};
use cli::source::SourceArgs;
use std::process::ExitCode;

/// An etcd client subcommand with its options. Add it to a parent enum with `#[command(flatten)]`.
pub struct Command {
    command: Box<QuorateCommand>,
    options: QuorateOptions,
    source: SourceArgs,
}

impl Command {
    /// Runs the command, and reports any error on standard error.
    pub fn run(self, status_fallback: status::StatusFallback, open: OpenSource) -> ExitCode {
        let policy = self.options.policy();
        let QuorateOptions { write_out, json, connection, .. } = self.options;
        let format = write_out.or(json.then_some(Format::Json)).unwrap_or(match *self.command {
            QuorateCommand::Status { .. }
            | QuorateCommand::Shared(SharedCommand::Member(MemberCommand::List { .. })) => {
                Format::Columns
            }
            _ => Format::Simple,
        });
        let ctx = Context::new(connection, policy, format, false);
        let has_source = match self.source.name() {
            Ok(name) => name.is_some(),
            Err(error) => return Error::usage(error).report(Dialect::Quorate),
        };
        let source = Source { args: self.source, open };
        let result = match *self.command {
            QuorateCommand::Shared(SharedCommand::Get(args)) if has_source => {
                source::get(&ctx, &args, &source)
            }
            QuorateCommand::Top(args) if has_source => block_on(source::top(&ctx, &args, &source)),
            QuorateCommand::Shared(command) => commands::run(&ctx, command),
            QuorateCommand::Status { check } => {
                return status::run(&ctx, check, status_fallback)
                    .unwrap_or_else(|error| error.report(Dialect::Quorate));
            }
            QuorateCommand::Alarm(command) => block_on(maintenance::alarm(&ctx, command)),
            QuorateCommand::Endpoint(command) => block_on(endpoint::run(&ctx, command)),
            QuorateCommand::Defrag { scope } => block_on(endpoint::defragment(&ctx, scope)),
            QuorateCommand::MoveLeader { member } => {
                block_on(maintenance::move_leader(&ctx, &member))
            }
            QuorateCommand::Top(args) => block_on(commands::top::run(&ctx, &args)),
            QuorateCommand::Connections(args) => block_on(commands::connections::run(&ctx, &args)),
            QuorateCommand::ClusterVersion(command) => {
                block_on(commands::version::run(&ctx, command))
            }
            QuorateCommand::Restore(args) => restore::run(&args, Dialect::Quorate),
            QuorateCommand::Watch(args) => block_on(watch::quorate(&ctx, &args)),
            QuorateCommand::Recover(args) => recover::run(&args),
            QuorateCommand::ToEtcd(args) => recover::to_etcd(&args),
        };
        result.map_or_else(|error| error.report(Dialect::Quorate), |()| ExitCode::SUCCESS)
    }
}

impl QuorateOptions {
    pub(crate) fn policy(&self) -> Policy {
        let timeout = self.timeout.unwrap_or(Policy::QUORATE.timeout);
        let connect_timeout = match self.dial_timeout.filter(|timeout| !timeout.is_zero()) {
            None => Policy::QUORATE.connect_timeout,
            Some(dial_timeout) if self.connection.endpoints.len() == 1 => dial_timeout,
            // A hung member must leave time to try the others again.
            Some(dial_timeout) => {
                dial_timeout.min(Policy::QUORATE.connect_timeout.max(timeout / 4))
            }
        };
        Policy { timeout, query_timeout: self.timeout, connect_timeout, ..Policy::QUORATE }
    }
}

/// Adds [`QuorateOptions`] to every command that contacts a cluster.
fn add_options(parent: &str, command: clap::Command, options: &[clap::Arg]) -> clap::Command {
    let name = command.get_name().to_owned();
    match (parent, name.as_str()) {
        // It also runs without a subcommand. Options before a subcommand would be ignored.
        (_, "connections") => command
            .mut_subcommands(|child| child.args(options))
            .args(options)
            .args_conflicts_with_subcommands(true),
        _ if command.has_subcommands() => {
            command.mut_subcommands(|child| add_options(&name, child, options))
        }
        (_, "restore" | "recover" | "to-etcd") => command,
        ("", "get" | "top") => command.args(options).args(arguments_of::<SourceArgs>()),
        ("snapshot", "status") => command.args(
            options.iter().filter(|arg| arg.get_id() == "write_out" || arg.get_id() == "json"),
        ),
        _ => command.args(options),
    }
}

impl Subcommand for Command {
    fn augment_subcommands(parent: clap::Command) -> clap::Command {
        let root = QuorateCommand::augment_subcommands(clap::Command::default());
        // `quorate zk` calls the endpoints servers.
        let with_alias =
            |arg: clap::Arg| if arg.get_id() == "endpoints" { arg.alias("servers") } else { arg };
        let root = add_options(
            "",
            root,
            &arguments_of::<QuorateOptions>().into_iter().map(with_alias).collect::<Vec<_>>(),
        );
        parent
            .subcommands(root.get_subcommands().map(|command| command.clone().display_order(None)))
    }

    fn augment_subcommands_for_update(parent: clap::Command) -> clap::Command {
        Self::augment_subcommands(parent)
    }

    fn has_subcommand(name: &str) -> bool {
        QuorateCommand::has_subcommand(name)
    }
}

impl FromArgMatches for Command {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Command, clap::Error> {
        let mut leaf = matches;
        while let Some((_, child)) = leaf.subcommand() {
            leaf = child;
        }
        // Only options with a default value are always present.
        let contacts_cluster = leaf.ids().any(|id| id == "insecure_transport");
        let options = if contacts_cluster {
            let mut options = QuorateOptions::from_arg_matches(leaf)?;
            options.apply_variables(
                leaf.try_get_one("print_value_only").ok().flatten() == Some(&true),
            );
            options
        } else {
            let write_out = leaf.try_get_one("write_out").ok().flatten();
            let json = leaf.try_get_one("json").ok().flatten();
            QuorateOptions {
                write_out: write_out.copied(),
                json: json == Some(&true),
                ..Default::default()
            }
        };

        let reads_sources = matches!(matches.subcommand_name(), Some("get" | "top"));
        let source =
            if reads_sources { SourceArgs::from_arg_matches(leaf)? } else { SourceArgs::default() };
        let is_given = |id: &&str| leaf.value_source(id) == Some(ValueSource::CommandLine);
        if source.source.is_some()
            && let Some(option) = ["endpoints", "user"].into_iter().find(is_given)
        {
            let message = format!("--source needs no cluster; remove --{option}, or --source");
            return Err(clap::Error::raw(clap::error::ErrorKind::ArgumentConflict, message));
        }

        let command = Box::new(QuorateCommand::from_arg_matches(matches)?);
        Ok(Command { command, options, source })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|command| *self = command)
    }
}
