//! The actions of `quorate connections`.

use clap::Subcommand;
use usage::connections::{Action, CloseArgs};

#[derive(Subcommand, Clone, Copy, Debug)]
pub(crate) enum ConnectionsCommand {
    /// Close a connection and its watchers. Its client may reconnect, and keeps its leases
    Close(CloseArgs),
}

impl From<ConnectionsCommand> for Action {
    fn from(ConnectionsCommand::Close(args): ConnectionsCommand) -> Action {
        Action::Close(args)
    }
}
