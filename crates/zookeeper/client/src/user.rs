//! `--user` and `--password`, for the digest scheme.

use super::variables;
use anyhow::{Result, bail};
use clap::Args;
use std::io::{self, IsTerminal};

#[derive(Args, Clone, Debug, Default)]
pub struct ZkUserArgs {
    /// Authenticate as this user, with the digest scheme [default: QUORATE_ZK_USER]
    #[arg(long, value_name = "NAME[:PASSWORD]", global = true, conflicts_with = "digest")]
    pub user: Option<String>,
    /// Password for --user; prompted for on a terminal if omitted [default: QUORATE_ZK_PASSWORD]
    #[arg(long, global = true, conflicts_with = "digest")]
    pub password: Option<String>,
}

impl ZkUserArgs {
    /// Takes the values that the command line omits from their variables.
    pub fn or_variables(&self) -> ZkUserArgs {
        let user = self.user.clone().or_else(|| variables::get("USER"));
        let needs_password = user.as_ref().is_some_and(|user| !user.contains(':'));
        let mut password = self.password.clone();
        if password.is_none() && needs_password {
            password = variables::get("PASSWORD");
        }
        ZkUserArgs { user, password }
    }

    /// Returns `NAME:PASSWORD`. May prompt, so call it once.
    pub fn digest(&self) -> Result<Option<String>> {
        Ok(match (&self.user, &self.password) {
            (None, None) => None,
            (None, Some(_)) => bail!("--password has no effect without --user"),
            (Some(user), Some(password)) => Some(format!("{user}:{password}")),
            (Some(user), None) if user.contains(':') => Some(user.clone()),
            (Some(user), None) if io::stdin().is_terminal() => {
                Some(format!("{user}:{}", cli::password::read("Password: ")?))
            }
            // A pipe may hold a node's data, and the digest scheme would accept its first line as
            // the password.
            (Some(user), None) => {
                bail!("no password for {user}: set --password or QUORATE_ZK_PASSWORD")
            }
        })
    }
}
