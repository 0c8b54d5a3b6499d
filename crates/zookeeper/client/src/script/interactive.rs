//! Runs commands from standard input, one per line, in one session. Prints watch events while idle.

use super::client::Client;
use super::command::{Command, words};
use super::{Failure, perform, print_stderr, print_stdout};
use std::io::{BufRead, IsTerminal};
use std::process::ExitCode;
use tokio::sync::mpsc;

/// Number of earlier commands that `history` prints.
const HISTORY_LINES: usize = 10;

pub(super) async fn run_repl(mut client: Client) -> Result<ExitCode, Failure> {
    print_stdout("Welcome to ZooKeeper!\n")?;
    let mut lines = lines();
    let mut history: Vec<String> = Vec::new();
    let mut exit_code = ExitCode::SUCCESS;
    let is_terminal = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
    loop {
        if is_terminal {
            print_stdout(&format!("[zk: {} {}] ", client.connect_string, history.len()))?;
        }
        let line = loop {
            tokio::select! {
                line = lines.recv() => break line,
                output = client.event() => output?,
            }
        };
        let Some(line) = line else { break };
        let mut line =
            line.map_err(|error| Failure::new(format!("cannot read standard input: {error}")))?;
        if words(&line).is_empty() {
            continue;
        }
        if let Some(number) = line.trim().strip_prefix("redo ") {
            match number.trim().parse().ok().and_then(|number: usize| history.get(number)) {
                Some(earlier) => line.clone_from(earlier),
                None => {
                    print_stderr("Command index out of range");
                    exit_code = ExitCode::FAILURE;
                    continue;
                }
            }
        }
        history.push(line.clone());
        let result = match Command::parse(&words(&line)) {
            Ok(command) if command.is_quit() => {
                exit_code = ExitCode::SUCCESS;
                break;
            }
            Ok(command) if command.name == "history" => print_stdout(&format_history(&history)),
            Ok(command) => {
                let result = perform::perform(&mut client, &command).await;
                // Print events before the reply that reflects their changes.
                client.print_events()?;
                result.and_then(|output| output.print())
            }
            Err(failure) => Err(failure),
        };
        exit_code = match result {
            Ok(()) => ExitCode::SUCCESS,
            Err(Failure { message: sentence, code }) => {
                print_stderr(&sentence);
                ExitCode::from(code)
            }
        };
    }
    client.close().await;
    Ok(exit_code)
}

/// Reads standard input on a dedicated thread, because the reads block.
fn lines() -> mpsc::Receiver<std::io::Result<String>> {
    let (sender, receiver) = mpsc::channel(1);
    std::thread::spawn(move || {
        for line in std::io::stdin().lock().lines() {
            if sender.blocking_send(line).is_err() {
                return;
            }
        }
    });
    receiver
}

fn format_history(history: &[String]) -> String {
    let first = history.len().saturating_sub(HISTORY_LINES + 1);
    history
        .iter()
        .enumerate()
        .skip(first)
        .map(|(number, line)| format!("{number} - {line}\n"))
        .collect()
}
