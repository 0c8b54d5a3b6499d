//! Commands for the folder of one stopped member: `quorate recover` lets it go on without the others, `quorate to-etcd` converts it for Go etcd.

use crate::args;
use etcd_server::command::log_folder;
use etcd_server::{StoppedMemberSummary, give_to_etcd, look_at_last_member, recover_last_member};
use etcd_wire::json::rfc3339;
use std::fs;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, UNIX_EPOCH};

/// Says what there is and what may be lost; with `--yes` acts, too.
pub fn run(options: &args::RecoverArgs) -> ExitCode {
    end("recover", recover(options))
}

/// Makes a Go member's folder of ours.
pub fn to_etcd(options: &args::ToEtcdArgs) -> ExitCode {
    end("to-etcd", give(options))
}

fn end(command: &str, done: Result<String, String>) -> ExitCode {
    match done {
        Ok(told) => {
            println!("{told}");
            ExitCode::SUCCESS
        }
        Err(why) => {
            eprintln!("quorate {command}: {why}");
            ExitCode::FAILURE
        }
    }
}

fn give(options: &args::ToEtcdArgs) -> Result<String, String> {
    let args::ToEtcdArgs { data_dir, wal_dir } = options;
    let wal_dir = wal_dir.as_deref().map_or(Ok(None), |folder| log_folder(data_dir, folder))?;
    let aside = give_to_etcd(data_dir, wal_dir.as_deref()).map_err(|why| why.to_string())?;
    let folder = data_dir.display();
    let log = wal_dir.map_or_else(String::new, |wal_dir| {
        format!(", but without --wal-dir={}: its log is in {folder}/member/wal", wal_dir.display())
    });
    let quota = quota_for(data_dir).map_or_else(String::new, |bytes| {
        format!(" Go etcd allows 2 GiB of data by default, and takes no writes beyond that: start it with --quota-backend-bytes={bytes}.")
    });
    Ok(format!(
        "{folder} is Go etcd's now. Start it with the same flags{log}.{quota}\nQuorate's files are in {}, and out of date as soon as Go etcd has started. Delete them when all \
         is well.",
        aside.display()
    ))
}

/// The quota that Go etcd needs for what is there, if its own is too small.
fn quota_for(data_dir: &Path) -> Option<u64> {
    const DEFAULT: u64 = 2 << 30;
    let size = fs::metadata(data_dir.join("member/snap/db")).ok()?.len();
    // Room to grow, and what etcd calls the most that it is made for.
    (size >= DEFAULT / 2).then(|| (size * 2).max(8 << 30))
}

fn recover(options: &args::RecoverArgs) -> Result<String, String> {
    let args::RecoverArgs { data_dir, wal_dir, yes } = options;
    let wal_dir = wal_dir.as_deref().map_or(Ok(None), |folder| log_folder(data_dir, folder))?;
    let act = if *yes { recover_last_member } else { look_at_last_member };
    let found = act(data_dir, wal_dir.as_deref()).map_err(|why| why.to_string())?;
    let folder = data_dir.display();
    if found.is_alone() {
        return Ok(format!("{folder}: {} is the only member of its cluster already. Start it as before.", found.member.name));
    }
    let next = if *yes {
        format!(
            "{} is now the only member of its cluster. Start it as before. Put the folders of the others aside before you add new members with \
             `quorate member add`.",
            found.member.name
        )
    } else {
        format!("Nothing was changed. To go on with this member alone: quorate recover {folder} --yes")
    };
    Ok(format!("{}\n\n{next}", tell(&found)))
}

fn tell(found: &StoppedMemberSummary) -> String {
    let StoppedMemberSummary { identity, member, others, last, committed, written, .. } = found;
    let written = written.and_then(|written| written.duration_since(UNIX_EPOCH).ok());
    // Whole seconds are enough for a person.
    let written = written.map(|since| format!(", written at {}", rfc3339(Duration::from_secs(since.as_secs()))));
    let others: Vec<String> = others
        .iter()
        .map(|other| {
            format!(
                "{} ({:x}, {})",
                if other.name.is_empty() { "one that never started" } else { &other.name },
                other.id,
                other.peer_urls.join(", ")
            )
        })
        .collect();
    let uncommitted = last.index.saturating_sub(*committed);
    let mut told = format!(
        "{} is {identity}. Its log ends with entry {} of term {}{}.\nThe others: {}.\n\nWhat the others acknowledged after that entry is lost. If the folder of one of them is left, \
         look at it, too. The log that ends with the higher term has more; of equal terms, the one with the higher entry.\nStop the others for good before this one \
         goes on: a Go etcd member that reaches it takes itself for removed, and does not start again.",
        member.name,
        last.index,
        last.epoch,
        written.unwrap_or_default(),
        others.join("; ")
    );
    if uncommitted > 0 {
        told.push_str(&format!(
            "\nIt is not known whether the last {uncommitted} entries were acknowledged. They stay, so a write may be there although its client got an error."
        ));
    }
    told
}
