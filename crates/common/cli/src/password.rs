//! Reads a password from the terminal, without echo, or from standard input.

use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use std::io::{self, IsTerminal};

/// Shows `prompt` only on a terminal.
pub fn read(prompt: &str) -> Result<String, String> {
    read_from(prompt, io::stdin().is_terminal())
}

/// Like [`read`], but the caller decides whether to treat standard input as a terminal.
pub fn read_from(prompt: &str, is_terminal: bool) -> Result<String, String> {
    let line = if is_terminal { read_without_echo(prompt) } else { read_line() };
    line.map_err(|error| format!("cannot read the password: {error}"))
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
