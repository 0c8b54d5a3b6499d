//! Asks for passwords. A terminal does not show what is typed.

use super::fault::Fault;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use std::io::{self, BufRead, IsTerminal, Write};

/// Prompts for the user's login password.
pub(super) fn ask() -> Result<String, Fault> {
    typed("Password: ").map_err(cannot)
}

/// A new password. At a terminal it is typed twice, so that a slip is noticed.
pub(super) fn ask_new(name: &str, interactive: bool) -> Result<String, Fault> {
    let is_typed = interactive && io::stdin().is_terminal();
    let password = if is_typed { typed(&format!("Password of {name}: ")) } else { line() }.map_err(cannot)?;
    if password.is_empty() {
        return Err(Fault::bad_arguments("empty password"));
    }
    if is_typed && typed(&format!("Type password of {name} again for confirmation: ")).map_err(cannot)? != password {
        return Err(Fault::bad_arguments("given passwords are different"));
    }
    Ok(password)
}

fn cannot(error: io::Error) -> Fault {
    Fault::new(format!("cannot ask for the password: {error}"))
}

fn typed(question: &str) -> io::Result<String> {
    let input = io::stdin();
    if !input.is_terminal() {
        return line();
    }
    eprint!("{question}");
    io::stderr().flush()?;
    let before = tcgetattr(&input)?;
    let mut silent = before.clone();
    silent.local_modes.remove(LocalModes::ECHO);
    tcsetattr(&input, OptionalActions::Flush, &silent)?;
    let line = line();
    tcsetattr(&input, OptionalActions::Flush, &before)?;
    eprintln!();
    line
}

fn line() -> io::Result<String> {
    let mut line = String::new();
    io::stdin().lock().read_line(&mut line)?;
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}
