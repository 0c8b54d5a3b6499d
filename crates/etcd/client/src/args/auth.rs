//! The arguments for logging in and for managing users and roles. They follow etcdctl.

use super::{ClientArgs, KeyRangeArgs};
use clap::{Args, Subcommand, ValueEnum};
use std::fmt;

/// As whom to log in.
#[derive(Args, Clone, Debug, Default)]
pub struct LoginArgs {
    /// Log in as this user
    #[arg(long, value_name = "NAME[:PASSWORD]", env = "ETCDCTL_USER", hide_env_values = true)]
    pub(crate) user: Option<Secret>,
    /// The password of that user; asked for if it is not given
    #[arg(long, env = "ETCDCTL_PASSWORD", hide_env_values = true)]
    pub(crate) password: Option<Secret>,
}

/// Text that may have a password in it. It is not shown when something that holds it is printed.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Secret(pub(crate) String);

impl From<String> for Secret {
    fn from(text: String) -> Secret {
        Secret(text)
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("…")
    }
}

#[derive(Subcommand)]
pub enum AuthCommand {
    /// From now on clients have to log in, and may do what their roles permit
    #[command(after_help = "First add the user root, who may do everything: quorate user add root")]
    Enable(ClientArgs),
    /// From now on everybody may do everything
    Disable(ClientArgs),
    /// Whether clients have to log in
    Status(ClientArgs),
}

#[derive(Subcommand)]
pub enum UserCommand {
    /// Adds a user
    #[command(after_help = "Example: quorate user add alice")]
    Add {
        /// His name; with a colon and his password, if it is not to be asked for
        #[arg(value_name = "NAME[:PASSWORD]")]
        name: Secret,
        /// His password
        #[arg(long, value_name = "PASSWORD", conflicts_with = "no_password")]
        new_user_password: Option<Secret>,
        /// He never logs in with a password, but by the common name of his certificate
        #[arg(long)]
        no_password: bool,
        #[command(flatten)]
        asking: PasswordPromptArgs,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Deletes a user
    Delete {
        /// His name
        name: String,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Shows the roles of a user
    Get {
        /// His name
        name: String,
        /// And what they permit
        #[arg(long)]
        detail: bool,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Lists all users
    List(ClientArgs),
    /// Gives a user another password, and ends his log-ins
    Passwd {
        /// His name
        name: String,
        #[command(flatten)]
        asking: PasswordPromptArgs,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Gives a user a role
    #[command(after_help = "Example: quorate user grant-role alice reader")]
    GrantRole {
        /// His name
        name: String,
        /// The role
        role: String,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Takes a role from a user
    RevokeRole {
        /// His name
        name: String,
        /// The role
        role: String,
        #[command(flatten)]
        client: ClientArgs,
    },
}

/// Where a new password comes from.
#[derive(Args, Clone, Debug)]
pub struct PasswordPromptArgs {
    /// false: read the password from standard input, without a question
    #[arg(long, value_name = "BOOL", default_value_t = true, default_missing_value = "true", num_args = 0..=1, require_equals = true, action = clap::ArgAction::Set)]
    pub(crate) interactive: bool,
}

#[derive(Subcommand)]
pub enum RoleCommand {
    /// Adds a role, which permits nothing yet
    #[command(after_help = "Example: quorate role add reader")]
    Add {
        /// Its name
        name: String,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Deletes a role, and takes it from all who have it
    Delete {
        /// Its name
        name: String,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Shows what a role permits
    Get {
        /// Its name
        name: String,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Lists all roles
    List(ClientArgs),
    /// Permits whoever has a role to read or write a key, or many
    #[command(after_help = "Example: quorate role grant-permission reader read --prefix users/")]
    GrantPermission {
        /// The role
        role: String,
        /// What it permits
        #[arg(ignore_case = true)]
        permission: Permission,
        #[command(flatten)]
        keys: KeyRangeArgs,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Takes a permission from a role. Give the same keys as in grant-permission
    #[command(after_help = "Example: quorate role revoke-permission reader --prefix users/")]
    RevokePermission {
        /// The role
        role: String,
        #[command(flatten)]
        keys: KeyRangeArgs,
        #[command(flatten)]
        client: ClientArgs,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Permission {
    Read,
    Write,
    Readwrite,
}
