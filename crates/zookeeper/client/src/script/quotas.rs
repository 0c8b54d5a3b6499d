//! `setquota`, `delquota` and `listquota`, with the messages of Java's client.

use super::Failure;
use super::client::Client;
use super::command::Command;
use super::perform::CommandOutput;
use crate::quota;
use crate::quota::KEYS;
use znodes::{QuotaValues, limits_of};

pub(super) async fn perform(
    client: &mut Client,
    command: &Command,
) -> Result<CommandOutput, Failure> {
    let client_path = command.path();
    let path = client.server_path(client_path);
    match command.name {
        "setquota" => set(client, command, &path).await,
        "delquota" => {
            let keys: Vec<&str> = KEYS
                .iter()
                .filter(|(letter, _)| command.has(letter))
                .map(|(_, key)| *key)
                .collect();
            let deleted = quota::delete(client.connection(client_path).await?, &path, &keys).await;
            let deleted = deleted.map_err(|error| client.failure(error, client_path))?;
            Ok(CommandOutput::new(if deleted {
                String::new()
            } else {
                format!("Quota does not exist for {client_path}\n")
            }))
        }
        _ => {
            let read = quota::read(client.connection(client_path).await?, &path).await;
            let read = read.map_err(|error| client.failure(error, client_path))?;
            let path_notice = format!("absolute path is {}", limits_of(client_path));
            Ok(match read {
                Some((limits, used)) => CommandOutput {
                    stdout: format!(
                        "Output quota for {client_path} {limits}\nOutput stat for {client_path} \
                         {used}\n"
                    )
                    .into_bytes(),
                    stderr: path_notice,
                },
                None => CommandOutput {
                    stdout: Vec::new(),
                    stderr: format!("{path_notice}\nquota for {client_path} does not exist."),
                },
            })
        }
    }
}

async fn set(client: &mut Client, command: &Command, path: &str) -> Result<CommandOutput, Failure> {
    let client_path = command.path();
    let Some((letter, key)) = KEYS.into_iter().find(|(letter, _)| command.has(letter)) else {
        return Err(Failure::new(format!(
            "one of -n, -b, -N and -B is required; expected {}",
            command.usage()
        )));
    };
    // Java also exits with success after these messages.
    let warn = |message: &str| Ok(CommandOutput { stdout: Vec::new(), stderr: message.to_owned() });
    if path.starts_with(quota::QUOTA_ROOT) {
        return warn("cannot set a quota under the path: /zookeeper/quota");
    }
    let counts_nodes = matches!(letter, "n" | "N");
    let limit = match command.value(letter).unwrap_or_default().parse::<i64>() {
        Err(_) => return warn("NumberFormatException happens when parsing the option value"),
        Ok(limit) if counts_nodes && limit < 1 => {
            return warn("the num quota must be greater than zero");
        }
        Ok(limit) if limit < 0 => {
            return warn("the bytes quota must be greater than or equal to zero");
        }
        Ok(limit) => limit,
    };
    let mut requested = QuotaValues::default();
    requested.set(key, limit);
    let (limits, used) =
        match quota::set(client.connection(client_path).await?, path, &requested).await {
            Ok(quota) => quota,
            Err(quota::Failure::Message(message)) => return Err(Failure::new(message)),
            Err(quota::Failure::Client(error)) => return Err(client.failure(error, client_path)),
        };
    let warning = |name: &str, used: i64, keys: [&str; 2]| {
        let is_above = keys.iter().any(|key| (0..used).contains(&limits.get(key)));
        let text = format!(
            "[Warning]: the {name} quota you create is less than the existing {name}:{used}\n"
        );
        if is_above { text } else { String::new() }
    };
    let count = warning("count", used.count(), ["count", "countHardLimit"]);
    Ok(CommandOutput::new(count + &warning("bytes", used.bytes(), ["bytes", "byteHardLimit"])))
}
