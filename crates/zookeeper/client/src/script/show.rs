//! Formats results and errors as Java's client does.

use crate::access;
use jiff::{Timestamp, tz::TimeZone};
use std::fmt::Write;
use znodes::{Acl, ErrorCode, Stat, WatchEventKind};

pub(super) fn names(names: &[String]) -> String {
    format!("[{}]\n", names.join(", "))
}

pub(super) fn acl(acl: &Acl) -> String {
    format!("'{},'{}\n: {}\n", acl.id.scheme, acl.id.id, access::letters(acl.permissions))
}

pub(super) fn stat(stat: &Stat) -> String {
    format!(
        "cZxid = 0x{:x}\nctime = {}\nmZxid = 0x{:x}\nmtime = {}\npZxid = 0x{:x}\ncversion = {}\n\
         dataVersion = {}\naclVersion = {}\nephemeralOwner = 0x{:x}\ndataLength = {}\nnumChildren \
         = {}\n",
        stat.czxid,
        time(stat.ctime),
        stat.mzxid,
        time(stat.mtime),
        stat.pzxid,
        stat.cversion,
        stat.version,
        stat.aversion,
        stat.ephemeral_owner,
        stat.data_length,
        stat.num_children
    )
}

/// Java's `Date`: `Tue Dec 22 03:57:16 UTC 2026`.
fn time(milliseconds: i64) -> String {
    let time =
        Timestamp::from_millisecond(milliseconds).unwrap_or_default().to_zoned(TimeZone::system());
    time.strftime("%a %b %d %H:%M:%S %Z %Y").to_string()
}

/// An event as Java prints it (Java: `WatchedEvent.toString`).
pub(super) fn event(event: WatchEventKind, path: &str, zxid: i64) -> String {
    let kind = match event {
        WatchEventKind::Created => "NodeCreated",
        WatchEventKind::Deleted => "NodeDeleted",
        WatchEventKind::DataChanged => "NodeDataChanged",
        WatchEventKind::ChildrenChanged => "NodeChildrenChanged",
    };
    watched_event(kind, path, zxid)
}

pub(super) fn watched_event(kind: &str, path: &str, zxid: i64) -> String {
    format!(
        "\nWATCHER::\n\nWatchedEvent state:SyncConnected type:{kind} path:{path} zxid: {zxid}\n"
    )
}

/// Formats a connection state change.
pub(super) fn state(state: &str) -> String {
    format!("\nWATCHER::\n\nWatchedEvent state:{state} type:None path:null zxid: -1\n")
}

/// Formats 16 bytes per line (Java: netty's `ByteBufUtil.prettyHexDump`).
pub(super) fn hex_dump(data: &[u8]) -> String {
    if data.is_empty() {
        return String::new();
    }
    let line = "+--------+-------------------------------------------------+----------------+";
    let mut text = format!(
        "         +{0}+\n         |  0  1  2  3  4  5  6  7  8  9  a  b  c  d  e  f |\n{line}",
        "-".repeat(49)
    );
    for (row, bytes) in data.chunks(16).enumerate() {
        let digits: String = bytes.iter().map(|byte| format!(" {byte:02x}")).collect();
        let ascii: String = bytes
            .iter()
            .map(|&byte| if (0x20..0x7f).contains(&byte) { byte as char } else { '.' })
            .collect();
        let _ = write!(text, "\n|{:08x}|{digits:48} |{ascii:16}|", row * 16);
    }
    text + "\n" + line
}

/// Java: `CliWrapperException`, `KeeperException.getCodeMessage`.
pub(super) fn error(code: i32, path: &str) -> String {
    let known = ErrorCode::from_number(code);
    let prefix = match known {
        Some(ErrorCode::NoNode) => "Node does not exist: ",
        Some(ErrorCode::NoChildrenForEphemerals) => "Ephemerals cannot have children: ",
        Some(ErrorCode::NodeExists) => "Node already exists: ",
        Some(ErrorCode::NotEmpty) => "Node not empty: ",
        Some(ErrorCode::NotReadOnly) => "Not a read-only call: ",
        Some(ErrorCode::InvalidAcl) => "Acl is not valid : ",
        Some(ErrorCode::NoAuth) => "Insufficient permission : ",
        Some(ErrorCode::BadArguments) => "Arguments are not valid : ",
        Some(ErrorCode::BadVersion) => "version No is not valid : ",
        Some(ErrorCode::QuotaExceeded) => "Quota has exceeded : ",
        Some(ErrorCode::ReconfigInProgress) => {
            return "Another reconfiguration is in progress -- concurrent reconfigs not supported \
                 (yet)"
                .to_owned();
        }
        Some(ErrorCode::NewConfigNoQuorum) => {
            return "No quorum of new config is connected and up-to-date with the leader of last \
                 committed config - try invoking reconfiguration after new servers are connected \
                 and synced"
                .to_owned();
        }
        _ => {
            let message = match known {
                Some(ErrorCode::AuthFailed) => "AuthFailed".to_owned(),
                Some(ErrorCode::SessionExpired) => "Session expired".to_owned(),
                Some(ErrorCode::SessionClosedRequireSaslAuth) => {
                    "Session closed because client failed to authenticate".to_owned()
                }
                Some(ErrorCode::SessionMoved) => "Session moved".to_owned(),
                Some(ErrorCode::EphemeralOnLocalSession) => {
                    "Ephemeral node on local session".to_owned()
                }
                Some(ErrorCode::NoWatcher) => "No such watcher".to_owned(),
                Some(ErrorCode::ReconfigDisabled) => "Reconfig is disabled".to_owned(),
                Some(ErrorCode::ThrottledOp) => "Op throttled due to high load".to_owned(),
                Some(other) => format!("{other:?}"),
                None => code.to_string(),
            };
            let suffix = if path.is_empty() { String::new() } else { format!(" for {path}") };
            return format!("KeeperErrorCode = {message}{suffix}");
        }
    };
    format!("{prefix}{path}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hex_dump_matches_netty() {
        let rows: Vec<String> =
            hex_dump(b"quorate\n0123456789").lines().map(str::to_owned).collect();
        assert_eq!(
            rows[3],
            "|00000000| 71 75 6f 72 61 74 65 0a 30 31 32 33 34 35 36 37 |quorate.01234567|"
        );
        assert_eq!(
            rows[4],
            "|00000010| 38 39                                           |89              |"
        );
    }
}
