//! Reads a password from the terminal, without echo, or from standard input.

use anyhow::{Context, Result};
use rpassword::ConfigBuilder;
use std::io::{self, BufRead, IsTerminal, Read};
use storage::whole_file::BYTES_MAX;

/// Shows `prompt` only on a terminal.
pub fn read(prompt: &str) -> Result<String> {
    read_from(prompt, io::stdin().is_terminal())
}

/// Like [`read`], but the caller decides whether to treat standard input as a terminal.
pub fn read_from(prompt: &str, is_terminal: bool) -> Result<String> {
    if is_terminal {
        read_without_echo(prompt).context("cannot read the password from /dev/tty; pipe it instead")
    } else {
        read_line().context("cannot read the password")
    }
}

fn read_without_echo(prompt: &str) -> io::Result<String> {
    rpassword::prompt_password_with_config(
        prompt,
        ConfigBuilder::new().output_writer(&mut io::stderr()).build(),
    )
}

fn read_line() -> io::Result<String> {
    let mut line = String::new();
    if io::stdin().lock().take(BYTES_MAX as u64 + 1).read_line(&mut line)? > BYTES_MAX {
        return Err(io::Error::other("the first line of the input exceeds 1 MiB"));
    }
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}
