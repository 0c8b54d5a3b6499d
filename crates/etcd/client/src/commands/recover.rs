//! `recover` and `to-etcd`, which operate on the data directory of one stopped member.

use crate::args::snapshot::{DataDirArgs, RecoverArgs};
use crate::error::{Error, Result};
use anyhow::anyhow;
use etcd_migrate::data_dir::resolve_wal_dir;
use etcd_migrate::import::required_version;
use etcd_migrate::recover::{StoppedMemberSummary, inspect_last_member, recover_last_member};
use etcd_migrate::to_etcd::convert_to_etcd;
use etcd_wire::json::rfc3339;
use etcd_wire::version::Version;
use std::fs;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

/// Prints the member's state and what may be lost. With `--yes`, also removes all other members.
pub(crate) fn run(args: &RecoverArgs) -> Result {
    recover(args).map(|report| println!("{report}")).map_err(Error::failed)
}

/// Converts the data directory for Go etcd.
pub(crate) fn to_etcd(args: &DataDirArgs) -> Result {
    cli::progress::with_progress("converting", || convert(args))
        .map(|report| println!("{report}"))
        .map_err(Error::failed)
}

fn convert(DataDirArgs { data_dir, wal_dir }: &DataDirArgs) -> anyhow::Result<String> {
    let wal_dir = match wal_dir {
        Some(directory) => resolve_wal_dir(data_dir, directory)?,
        None => None,
    };
    let backup = convert_to_etcd(data_dir, wal_dir.as_deref()).map_err(anyhow::Error::msg)?;
    let directory = data_dir.display();
    let version = required_version(data_dir)
        .map_err(|error| anyhow!("cannot read the converted data: {error}"))?;
    let downgrade_note = if version > Version::V3_5 {
        " For an older Go etcd, first start Quorate again and run `quorate cluster-version \
         downgrade`."
    } else {
        ""
    };
    let version = version.release_name();
    let wal_note = wal_dir.map_or_else(String::new, |wal_dir| {
        format!(
            ", but without --wal-dir={}: the WAL is now in {directory}/member/wal",
            wal_dir.display()
        )
    });
    let quota_note = quota_for(data_dir).map_or_else(String::new, |bytes| {
        format!(
            " Go etcd rejects writes above its default quota of 2 GiB, so also pass \
             --quota-backend-bytes={bytes}."
        )
    });
    Ok(format!(
        "Converted {directory} for Go etcd. Start Go etcd {version} with the same \
         flags{wal_note}.{quota_note}{downgrade_note}\nQuorate's files are kept in {}. They become \
         stale once Go etcd starts; delete them after verifying that the member is healthy.",
        backup.display()
    ))
}

/// Returns the quota to recommend if the data is too large for Go etcd's default.
fn quota_for(data_dir: &Path) -> Option<u64> {
    const DEFAULT: u64 = 2 << 30;
    let size = fs::metadata(data_dir.join("member/snap/db")).ok()?.len();
    // Leave room for growth; 8 GiB is etcd's suggested maximum.
    (size >= DEFAULT / 2).then(|| (size * 2).max(8 << 30))
}

fn recover(
    RecoverArgs { member: DataDirArgs { data_dir, wal_dir }, yes }: &RecoverArgs,
) -> anyhow::Result<String> {
    let wal_dir = match wal_dir {
        Some(directory) => resolve_wal_dir(data_dir, directory)?,
        None => None,
    };
    let action = if *yes { recover_last_member } else { inspect_last_member };
    let summary = action(data_dir, wal_dir.as_deref()).map_err(anyhow::Error::msg)?;
    let directory = data_dir.display();
    if summary.is_only_member() {
        let revisions = if *yes {
            "It now continues above every revision that a client can have seen."
        } else {
            "If this directory is an older copy, add --yes to continue above every revision that a \
             client can have seen."
        };
        return Ok(format!(
            "{directory}: {} is already the only member of its cluster. {revisions} Start it as \
             before.",
            summary.member.name
        ));
    }
    let next = if *yes {
        format!(
            "{} is now the only member of its cluster, and continues above every revision that a \
             client can have seen. Start it as before. Move the data directories of the removed \
             members aside before adding new members with `quorate member add`.",
            summary.member.name
        )
    } else {
        format!(
            "Nothing was changed. To remove all other members, run: quorate recover {} --yes",
            cli::text::shell_word(directory)
        )
    };
    Ok(format!("{}\n\n{next}", describe(&summary)))
}

fn describe(summary: &StoppedMemberSummary) -> String {
    let StoppedMemberSummary { identity, member, others, last, committed, wal_modified, .. } =
        summary;
    let wal_modified =
        wal_modified.and_then(|wal_modified| wal_modified.duration_since(UNIX_EPOCH).ok());
    let wal_modified = wal_modified
        .map(|since| format!(", written at {}", rfc3339(Duration::from_secs(since.as_secs()))));
    let others: Vec<String> = others
        .iter()
        .map(|other| {
            format!(
                "{} ({:x}, {})",
                if other.name.is_empty() { "unstarted member" } else { &other.name },
                other.id,
                other.peer_urls.join(", ")
            )
        })
        .collect();
    let uncommitted = last.index.saturating_sub(*committed);
    let mut text = format!(
        "{} is {identity}. Its log ends with entry {} of term {}{}.\nOther members: {}.\n\n\
         Recovery loses any writes that the other members acknowledged after that entry. If one of \
         their data directories survives, inspect it too. The most recent log has the highest last \
         term or, if the terms are equal, the highest last index.\nPermanently stop the other \
         members before starting this one: a Go etcd member that connects to it concludes that it \
         was removed, and cannot be restarted.",
        member.name,
        last.index,
        last.epoch,
        wal_modified.unwrap_or_default(),
        others.join("; ")
    );
    if uncommitted > 0 {
        text.push_str(&format!(
            "\nThe last {uncommitted} entries are not known to be committed. They are kept, so a \
             write may be present even though its client received an error."
        ));
    }
    text
}
