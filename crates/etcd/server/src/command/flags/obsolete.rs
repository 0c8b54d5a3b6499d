//! Obsolete flags that etcd still accepts.

use super::{Flag, flag};
use crate::command::value::FlagKind;

const V2: &str = "only the v3 API is served, as in etcd 3.6";
const PROXY: &str = "Quorate has no v2 proxy";
const IGNORED: &str = "etcd also ignores this flag";

const fn proxy(name: &'static str, default: &'static str) -> Flag {
    flag(name, FlagKind::Number(u32::MAX as u64), default, "v2 proxy option.")
        .removed_in_36()
        .ignored(PROXY)
}

const fn obsolete(name: &'static str) -> Flag {
    flag(name, FlagKind::OptionalText, "", "Obsolete.").not_in_file().ignored(IGNORED)
}

pub(super) const FLAGS: &[Flag] = &[
    flag("enable-v2", FlagKind::Bool, "false", "Serve the v2 API.").removed_in_36().ignored(V2),
    flag("experimental-enable-v2v3", FlagKind::Text, "", "Emulate the v2 API on the v3 store.")
        .removed_in_36()
        .ignored(V2),
    flag(
        "v2-deprecation",
        FlagKind::OneOf(&[
            "not-yet",
            "write-only",
            "write-only-skip-check",
            "write-only-drop-data",
            "gone",
        ]),
        "write-only",
        "With write-only-skip-check, write-only-drop-data or gone, import a Go member's data even \
         if it has v2 keys, and DISCARD them.",
    )
    .differs(),
    flag(
        "proxy",
        FlagKind::OneOf(&["off", "readonly", "on"]),
        "off",
        "Run as a v2 proxy instead of a member.",
    )
    .removed_in_36()
    .rejected("a voting member would start instead of a proxy"),
    proxy("proxy-failure-wait", "5000"),
    proxy("proxy-refresh-interval", "30000"),
    proxy("proxy-dial-timeout", "1000"),
    proxy("proxy-write-timeout", "5000"),
    proxy("proxy-read-timeout", "0"),
    obsolete("cluster-active-size"),
    obsolete("cluster-remove-delay"),
    obsolete("cluster-sync-interval"),
    obsolete("config")
        .ignored("etcd also ignores this flag; a configuration file needs --config-file"),
    obsolete("force"),
    obsolete("max-result-buffer"),
    obsolete("max-retry-attempts"),
    obsolete("peer-heartbeat-interval"),
    obsolete("peer-election-timeout"),
    obsolete("retry-interval"),
    obsolete("snapshot"),
    obsolete("v"),
    obsolete("vv"),
    obsolete("test.coverprofile"),
    obsolete("test.outputdir"),
];
