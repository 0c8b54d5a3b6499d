//! Reads passwords from the terminal, without echo, or from standard input.

use crate::dialect::Dialect;
use crate::error::{Error, Result};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use std::io::{self, IsTerminal};

/// Reads an existing password.
pub(crate) fn read(text: &str) -> Result<String> {
    prompt(text, io::stdin().is_terminal())
}

/// Reads a new password. On a terminal, the user has to confirm it. For etcdctl, a pipe may also have the confirmation.
pub(crate) fn read_new(user: &str, interactive: bool, dialect: Dialect) -> Result<String> {
    let on_terminal = interactive && io::stdin().is_terminal();
    let password = prompt(&format!("Password of {user}: "), on_terminal)?;
    if password.is_empty() && !interactive && dialect == Dialect::Etcdctl {
        eprintln!("Warning: the password of {user} is empty; use `user add --no-password` for a user with only a certificate");
    } else if password.is_empty() {
        return Err(Error::usage("empty password"));
    }
    if on_terminal || (interactive && dialect == Dialect::Etcdctl) {
        let confirmation = prompt(&format!("Type password of {user} again for confirmation: "), on_terminal)?;
        if confirmation != password && (on_terminal || !confirmation.is_empty()) {
            return Err(Error::usage("given passwords are different"));
        }
    }
    Ok(password)
}

fn prompt(text: &str, interactive: bool) -> Result<String> {
    let line = if interactive { read_without_echo(text) } else { read_line() };
    line.map_err(|error| Error::failed(format!("cannot read the password: {error}")))
}

fn read_without_echo(prompt: &str) -> io::Result<String> {
    let stdin = io::stdin();
    let original = tcgetattr(&stdin)?;
    let mut silent = original.clone();
    silent.local_modes.remove(LocalModes::ECHO);
    tcsetattr(&stdin, OptionalActions::Now, &silent)?;
    eprint!("{prompt}");
    let line = read_line();
    tcsetattr(&stdin, OptionalActions::Now, &original)?;
    eprintln!();
    line
}

fn read_line() -> io::Result<String> {
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}
