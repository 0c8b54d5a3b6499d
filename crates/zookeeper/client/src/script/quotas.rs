//! `setquota`, `delquota` and `listquota`, with the messages of Java's client.

use super::Failure;
use super::client::Client;
use super::command::Command;
use super::perform::CommandOutput;
use crate::quota;
use crate::quota::KEYS;
use znodes::{QuotaValues, limits_of};

pub(super) async fn perform(client: &mut Client, command: &Command) -> Result<CommandOutput, Failure> {
    let shown = command.path();
    let path = client.whole(shown);
    match command.name {
        "setquota" => set(client, command, &path).await,
        "delquota" => {
            let keys: Vec<&str> = KEYS.iter().filter(|(letter, _)| command.has(letter)).map(|(_, key)| *key).collect();
            let deleted = quota::delete(client.connection(shown).await?, &path, &keys).await;
            let deleted = deleted.map_err(|trouble| client.failure(trouble, shown))?;
            Ok(CommandOutput::new(if deleted { String::new() } else { format!("Quota does not exist for {shown}\n") }))
        }
        _ => {
            let read = quota::read(client.connection(shown).await?, &path).await;
            let read = read.map_err(|trouble| client.failure(trouble, shown))?;
            let place = format!("absolute path is {}", limits_of(shown));
            Ok(match read {
                Some((limits, used)) => CommandOutput {
                    text: format!("Output quota for {shown} {limits}\nOutput stat for {shown} {used}\n"),
                    aside: place,
                },
                None => CommandOutput { text: String::new(), aside: format!("{place}\nquota for {shown} does not exist.") },
            })
        }
    }
}

async fn set(client: &mut Client, command: &Command, path: &str) -> Result<CommandOutput, Failure> {
    let shown = command.path();
    let Some((letter, key)) = KEYS.into_iter().find(|(letter, _)| command.has(letter)) else {
        return Err(Failure::new(format!("one of -n, -b, -N and -B is required; expected {}", command.usage())));
    };
    // Java also exits with success after these messages.
    let aside = |sentence: &str| Ok(CommandOutput { text: String::new(), aside: sentence.to_owned() });
    if path.starts_with(quota::QUOTAS) {
        return aside("cannot set a quota under the path: /zookeeper/quota");
    }
    let counts_nodes = matches!(letter, "n" | "N");
    let limit = match command.value(letter).unwrap_or_default().parse::<i64>() {
        Err(_) => return aside("NumberFormatException happens when parsing the option value"),
        Ok(limit) if counts_nodes && limit < 1 => return aside("the num quota must be greater than zero"),
        Ok(limit) if limit < 0 => return aside("the bytes quota must be greater than or equal to zero"),
        Ok(limit) => limit,
    };
    let mut wanted = QuotaValues::default();
    wanted.set(key, limit);
    let (limits, used) = match quota::set(client.connection(shown).await?, path, &wanted).await {
        Ok(quota) => quota,
        Err(quota::Failure::Told(why)) => return Err(Failure::new(why)),
        Err(quota::Failure::Trouble(trouble)) => return Err(client.failure(trouble, shown)),
    };
    let warning = |name: &str, used: i64, keys: [&str; 2]| {
        let is_above = keys.iter().any(|key| (0..used).contains(&limits.get(key)));
        let text = format!("[Warning]: the {name} quota you create is less than the existing {name}:{used}\n");
        if is_above { text } else { String::new() }
    };
    let count = warning("count", used.count(), ["count", "countHardLimit"]);
    Ok(CommandOutput::new(count + &warning("bytes", used.bytes(), ["bytes", "byteHardLimit"])))
}
