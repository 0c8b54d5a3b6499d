//! Reads passwords from the terminal, without echo, or from standard input.

use crate::error::{Error, Result};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use std::io::{self, IsTerminal};

/// Reads an existing password.
pub(crate) fn read(text: &str) -> Result<String> {
    prompt(text, io::stdin().is_terminal())
}

/// Reads a new password. On a terminal, the user has to confirm it.
pub(crate) fn read_new(user: &str, interactive: bool) -> Result<String> {
    let interactive = interactive && io::stdin().is_terminal();
    let password = prompt(&format!("Password of {user}: "), interactive)?;
    if password.is_empty() {
        return Err(Error::usage("empty password"));
    }
    if interactive && prompt(&format!("Type password of {user} again for confirmation: "), true)? != password {
        return Err(Error::usage("given passwords are different"));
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
