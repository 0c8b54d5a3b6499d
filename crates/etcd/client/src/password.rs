//! Prompts for passwords.

use crate::dialect::Dialect;
use crate::error::{Error, Result};
use std::io::{self, IsTerminal};

/// Reads an existing password.
pub(crate) fn read(text: &str) -> Result<String> {
    cli::password::read(text).map_err(Error::failed)
}

/// Reads a new password. On a terminal, the user has to confirm it. For etcdctl, a pipe may also
/// have the confirmation.
pub(crate) fn read_new(user: &str, interactive: bool, dialect: Dialect) -> Result<String> {
    let on_terminal = interactive && io::stdin().is_terminal();
    let password = prompt(&format!("Password of {user}: "), on_terminal)?;
    if password.is_empty() && !interactive && dialect == Dialect::Etcdctl {
        eprintln!(
            "Warning: the password of {user} is empty; use `user add --no-password` for a user \
             with only a certificate"
        );
    } else if password.is_empty() {
        return Err(Error::usage("empty password"));
    }
    if on_terminal || (interactive && dialect == Dialect::Etcdctl) {
        let confirmation =
            prompt(&format!("Type password of {user} again for confirmation: "), on_terminal)?;
        if confirmation != password && (on_terminal || !confirmation.is_empty()) {
            return Err(Error::usage("given passwords are different"));
        }
    }
    Ok(password)
}

fn prompt(text: &str, interactive: bool) -> Result<String> {
    cli::password::read_from(text, interactive).map_err(Error::failed)
}
