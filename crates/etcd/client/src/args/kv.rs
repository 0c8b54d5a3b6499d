//! Arguments of the key and lease commands.

use bytes::Bytes;
use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::{Args, Subcommand, ValueEnum, value_parser};
use std::os::unix::ffi::OsStringExt;

#[derive(Args)]
pub(crate) struct KeyRangeArgs {
    /// Key, or start of the range
    #[arg(value_parser = raw_bytes())]
    pub(crate) key: Bytes,
    /// End of the range (exclusive)
    #[arg(value_parser = raw_bytes())]
    pub(crate) range_end: Option<Bytes>,
    /// Select all keys with the prefix KEY
    #[arg(long, conflicts_with_all = ["range_end", "from_key"])]
    pub(crate) prefix: bool,
    /// Select all keys greater than or equal to KEY
    #[arg(long, conflicts_with = "range_end")]
    pub(crate) from_key: bool,
}

impl KeyRangeArgs {
    pub(crate) fn of_prefix(prefix: &Bytes) -> KeyRangeArgs {
        KeyRangeArgs { key: prefix.clone(), range_end: None, prefix: true, from_key: false }
    }

    /// Returns a request's `key` and `range_end`. A single zero byte leaves that side of the range
    /// unbounded.
    pub(crate) fn bounds(&self) -> (Bytes, Bytes) {
        let end = match &self.range_end {
            Some(end) => end.clone().into(),
            None if self.from_key => vec![0],
            None if self.prefix => prefix_end(&self.key),
            None => Vec::new(),
        };
        let start = if (self.prefix || self.from_key) && self.key.is_empty() {
            vec![0]
        } else {
            self.key.clone().into()
        };
        (start.into(), end.into())
    }
}

/// Parses an argument that need not be UTF-8.
pub(super) fn raw_bytes() -> impl TypedValueParser<Value = Bytes> {
    OsStringValueParser::new().map(|argument| Bytes::from(argument.into_vec()))
}

/// Returns the exclusive end of the range of keys with this prefix.
pub(crate) fn prefix_end(prefix: &[u8]) -> Vec<u8> {
    let Some(last) = prefix.iter().rposition(|byte| *byte < 0xff) else { return vec![0] };
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    end
}

#[derive(Args)]
#[command(after_help = "Example: quorate get --prefix users/ -w table")]
pub(crate) struct GetArgs {
    #[command(flatten)]
    pub(crate) keys: KeyRangeArgs,
    /// Maximum number of keys; 0 means no limit
    #[arg(long, default_value_t = 0)]
    pub(crate) limit: i64,
    /// Revision to read at; 0 means the latest
    #[arg(long, default_value_t = 0)]
    pub(crate) rev: i64,
    /// Print only the keys
    #[arg(long, conflicts_with = "print_value_only")]
    pub(crate) keys_only: bool,
    /// Print only the number of keys
    #[arg(long)]
    pub(crate) count_only: bool,
    /// Print only the values
    #[arg(long)]
    pub(crate) print_value_only: bool,
    /// Sort order
    #[arg(long, ignore_case = true)]
    pub(crate) order: Option<Order>,
    /// Field to sort by
    #[arg(long, ignore_case = true)]
    pub(crate) sort_by: Option<SortBy>,
    /// Linearizable (l), or serializable and possibly stale (s)
    #[arg(long, default_value = "l", value_parser = ["l", "s"])]
    pub(crate) consistency: String,
    /// Omit keys that were created before this revision
    #[arg(long, value_name = "REV", default_value_t = 0, hide_default_value = true)]
    pub(crate) min_create_rev: i64,
    /// Omit keys that were created after this revision
    #[arg(long, value_name = "REV", default_value_t = 0, hide_default_value = true)]
    pub(crate) max_create_rev: i64,
    /// Omit keys that were last modified before this revision
    #[arg(long, value_name = "REV", default_value_t = 0, hide_default_value = true)]
    pub(crate) min_mod_rev: i64,
    /// Omit keys that were last modified after this revision
    #[arg(long, value_name = "REV", default_value_t = 0, hide_default_value = true)]
    pub(crate) max_mod_rev: i64,
    /// Receive the keys in chunks, with the RangeStream RPC of etcd 3.7
    #[arg(long)]
    pub(crate) stream: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Order {
    Ascend,
    Descend,
}

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum SortBy {
    Key,
    Version,
    Create,
    Modify,
    Value,
}

#[derive(Args)]
#[command(after_help = "Example: quorate put lock/a holder-1 --lease 694d9f2a81c0b313")]
pub(crate) struct PutArgs {
    /// Key to set
    #[arg(value_parser = raw_bytes())]
    pub(crate) key: Bytes,
    /// New value; read from standard input if omitted
    #[arg(conflicts_with = "ignore_value", value_parser = raw_bytes())]
    pub(crate) value: Option<Bytes>,
    /// Hexadecimal ID of the lease to attach the key to
    #[arg(long, value_name = "ID", default_value = "0", hide_default_value = true, value_parser = lease_id)]
    pub(crate) lease: i64,
    /// Print the previous key-value pair
    #[arg(long)]
    pub(crate) prev_kv: bool,
    /// Keep the current value
    #[arg(long)]
    pub(crate) ignore_value: bool,
    /// Keep the current lease
    #[arg(long, conflicts_with = "lease")]
    pub(crate) ignore_lease: bool,
}

#[derive(Args)]
#[command(after_help = "Example: quorate del --prefix users/")]
pub(crate) struct DelArgs {
    #[command(flatten)]
    pub(crate) keys: KeyRangeArgs,
    /// Confirm that RANGE_END is intended; without this flag, etcdctl warns and waits for two
    /// seconds
    #[arg(long)]
    pub(crate) range: bool,
    /// Print the deleted key-value pairs
    #[arg(long)]
    pub(crate) prev_kv: bool,
}

#[derive(Args)]
#[command(
    after_help = "If the member fails, the watch resumes on another endpoint without losing or repeating \
         events.\n\nExample: quorate watch --prefix users/ --rev 1 -w table"
)]
pub(crate) struct WatchArgs {
    #[command(flatten)]
    pub(crate) keys: KeyRangeArgs,
    /// Revision to start at; 0 means the next one
    #[arg(long, default_value_t = 0, value_parser = value_parser!(i64).range(0..))]
    pub(crate) rev: i64,
    /// Also print the previous key-value pair
    #[arg(long)]
    pub(crate) prev_kv: bool,
    /// Request periodic progress notifications while there are no events
    #[arg(long)]
    pub(crate) progress_notify: bool,
    /// Print only put events
    #[arg(long, conflicts_with = "deletes_only")]
    pub(crate) puts_only: bool,
    /// Print only delete events
    #[arg(long)]
    pub(crate) deletes_only: bool,
    /// Exit after this number of events
    #[arg(long, value_name = "EVENTS")]
    pub(crate) limit: Option<usize>,
}

#[derive(Args)]
#[command(after_help = "Example: quorate compact 1000")]
pub(crate) struct CompactArgs {
    /// Oldest revision that remains readable
    #[arg(value_parser = value_parser!(i64).range(1..))]
    pub(crate) revision: i64,
    /// Wait until the old revisions are physically removed
    #[arg(long)]
    pub(crate) physical: bool,
}

#[derive(Subcommand)]
pub(crate) enum LeaseCommand {
    /// Create a lease and print its ID
    #[command(after_help = "Example: quorate lease grant 30")]
    Grant {
        /// Time to live, in seconds
        #[arg(value_parser = value_parser!(i64).range(1..))]
        ttl: i64,
    },
    /// Revoke a lease and delete its keys
    #[command(after_help = "Example: quorate lease revoke 694d9f2a81c0b313")]
    Revoke {
        /// Hexadecimal lease ID
        #[arg(value_parser = lease_id)]
        id: i64,
    },
    /// Renew a lease every third of its TTL, until interrupted or the lease is gone
    #[command(after_help = "Example: quorate lease keep-alive 694d9f2a81c0b313")]
    KeepAlive {
        /// Hexadecimal lease ID
        #[arg(value_parser = lease_id)]
        id: i64,
        /// Renew once and exit
        #[arg(long)]
        once: bool,
    },
    /// Show the remaining TTL of a lease
    #[command(
        visible_alias = "timetolive",
        after_help = "Example: quorate lease ttl 694d9f2a81c0b313 --keys"
    )]
    Ttl {
        /// Hexadecimal lease ID
        #[arg(value_parser = lease_id)]
        id: i64,
        /// Also list the attached keys
        #[arg(long)]
        keys: bool,
    },
    /// List all leases
    #[command(after_help = "Example: quorate lease list")]
    List,
}

pub(crate) fn lease_id(text: &str) -> Result<i64, &'static str> {
    i64::from_str_radix(text.trim_start_matches("0x"), 16)
        .map_err(|_| "expected a hexadecimal lease ID, as printed by `lease list`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_end_increments_the_last_byte_below_0xff() {
        assert_eq!(prefix_end(b"a/"), b"a0");
        assert_eq!(prefix_end(b"a\xff\xff"), b"b");
        assert_eq!(prefix_end(b"\xff"), b"\0");
    }

    #[test]
    fn flags_select_the_range() {
        for (key, end, prefix, from_key, expected) in [
            ("", None, true, false, ("\0", "\0")),
            ("k", None, false, false, ("k", "")),
            ("k", None, false, true, ("k", "\0")),
            ("k", Some("m"), false, false, ("k", "m")),
        ] {
            let args =
                KeyRangeArgs { key: key.into(), range_end: end.map(Bytes::from), prefix, from_key };
            assert_eq!(args.bounds(), (expected.0.into(), expected.1.into()));
        }
    }
}
