//! Runs commands from standard input, one per line, in one session. Prints watch events while idle.

use super::client::Client;
use super::command::{Command, words};
use super::{Failure, complain, perform, say};
use std::io::{BufRead, IsTerminal};
use std::process::ExitCode;
use tokio::sync::mpsc;

/// Number of earlier commands that `history` prints.
const SHOWN: usize = 10;

pub(super) async fn converse(mut client: Client) -> Result<ExitCode, Failure> {
    say("Welcome to ZooKeeper!\n")?;
    let mut lines = lines();
    let mut history: Vec<String> = Vec::new();
    let mut last = ExitCode::SUCCESS;
    let is_typed = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
    loop {
        if is_typed {
            say(&format!("[zk: {} {}] ", client.place, history.len()))?;
        }
        let line = loop {
            tokio::select! {
                line = lines.recv() => break line,
                told = client.event() => told?,
            }
        };
        let Some(line) = line else { break };
        let mut line = line.map_err(|error| Failure::new(format!("cannot read standard input: {error}")))?;
        if words(&line).is_empty() {
            continue;
        }
        if let Some(number) = line.trim().strip_prefix("redo ") {
            match number.trim().parse().ok().and_then(|number: usize| history.get(number)) {
                Some(earlier) => line.clone_from(earlier),
                None => {
                    complain("Command index out of range");
                    last = ExitCode::FAILURE;
                    continue;
                }
            }
        }
        history.push(line.clone());
        let done = match Command::parse(&words(&line)) {
            Ok(command) if command.is_end() => {
                last = ExitCode::SUCCESS;
                break;
            }
            Ok(command) if command.name == "history" => say(&shown(&history)),
            Ok(command) => {
                let done = perform::perform(&mut client, &command).await;
                // Print events before the reply that reflects their changes.
                client.print_events()?;
                done.and_then(|told| told.tell())
            }
            Err(failure) => Err(failure),
        };
        last = match done {
            Ok(()) => ExitCode::SUCCESS,
            Err(Failure { sentence, code }) => {
                complain(&sentence);
                ExitCode::from(code)
            }
        };
    }
    client.close().await;
    Ok(last)
}

/// Reads standard input on a dedicated thread, because the reads block.
fn lines() -> mpsc::Receiver<std::io::Result<String>> {
    let (tell, told) = mpsc::channel(1);
    std::thread::spawn(move || {
        for line in std::io::stdin().lock().lines() {
            if tell.blocking_send(line).is_err() {
                return;
            }
        }
    });
    told
}

fn shown(history: &[String]) -> String {
    let first = history.len().saturating_sub(SHOWN + 1);
    history.iter().enumerate().skip(first).map(|(number, line)| format!("{number} - {line}\n")).collect()
}
