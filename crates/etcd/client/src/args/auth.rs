//! Arguments of `auth`, `user` and `role`.

use super::kv::KeyRangeArgs;
use super::options::ArgExt;
use clap::{Subcommand, ValueEnum};

#[derive(Subcommand)]
pub(crate) enum AuthCommand {
    /// Require clients to authenticate, and enforce permissions
    #[command(after_help = "Create the root user first: quorate user add root")]
    Enable,
    /// Disable authentication, which gives every client full access
    Disable,
    /// Show whether authentication is enabled
    Status,
}

#[derive(Subcommand)]
pub(crate) enum UserCommand {
    /// Add a user
    #[command(after_help = "Example: quorate user add alice")]
    Add {
        /// User name; the password is prompted for if omitted
        #[arg(value_name = "NAME[:PASSWORD]")]
        name: String,
        /// Password of the new user
        #[arg(long, value_name = "PASSWORD", conflicts_with = "no_password")]
        new_user_password: Option<String>,
        /// Authenticate this user only by the common name of a client certificate
        #[arg(long)]
        no_password: bool,
        /// Prompt for the password; if false, read it from standard input
        #[arg(long, optional_bool = "true")]
        interactive: bool,
    },
    /// Delete a user
    Delete {
        /// User name
        name: String,
    },
    /// Show the roles of a user
    Get {
        /// User name
        name: String,
        /// Also show the permissions of each role
        #[arg(long)]
        detail: bool,
    },
    /// List all users
    List,
    /// Change a user's password and invalidate their tokens
    Passwd {
        /// User name
        name: String,
        /// Prompt for the password; if false, read it from standard input
        #[arg(long, optional_bool = "true")]
        interactive: bool,
    },
    /// Grant a role to a user
    #[command(after_help = "Example: quorate user grant-role alice reader")]
    GrantRole {
        /// User name
        name: String,
        /// Role name
        role: String,
    },
    /// Revoke a role from a user
    RevokeRole {
        /// User name
        name: String,
        /// Role name
        role: String,
    },
}

#[derive(Subcommand)]
pub(crate) enum RoleCommand {
    /// Add a role without permissions
    #[command(after_help = "Example: quorate role add reader")]
    Add {
        /// Role name
        role: String,
    },
    /// Delete a role and revoke it from all users
    Delete {
        /// Role name
        role: String,
    },
    /// Show the permissions of a role
    Get {
        /// Role name
        role: String,
    },
    /// List all roles
    List,
    /// Grant a role access to a key or a range of keys
    #[command(after_help = "Example: quorate role grant-permission reader read --prefix users/")]
    GrantPermission {
        /// Role name
        role: String,
        /// Type of access
        #[arg(ignore_case = true)]
        permission: Access,
        #[command(flatten)]
        keys: KeyRangeArgs,
    },
    /// Revoke a permission; the range must match the one that was granted
    #[command(after_help = "Example: quorate role revoke-permission reader --prefix users/")]
    RevokePermission {
        /// Role name
        role: String,
        #[command(flatten)]
        keys: KeyRangeArgs,
    },
}

/// The discriminants are those of `authpb.Permission.Type`.
#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum Access {
    Read = 0,
    Write = 1,
    Readwrite = 2,
}
