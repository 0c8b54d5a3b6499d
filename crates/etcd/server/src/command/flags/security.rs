//! TLS and access.

use super::{Flag, flag};
use crate::command::value::FlagKind;

const OWN_PORT: &str = "a member does not call its own client port";

const fn tls(name: &'static str, kind: FlagKind, default: &'static str, key: &'static str, help: &'static str) -> Flag {
    flag(name, kind, default, help).key(key)
}

pub(super) const FLAGS: &[Flag] = &[
    tls("cert-file", FlagKind::Text, "", "client-transport-security.cert-file", "The server's certificate for clients."),
    tls("key-file", FlagKind::Text, "", "client-transport-security.key-file", "The key of that certificate."),
    tls(
        "client-cert-file",
        FlagKind::Text,
        "",
        "client-transport-security.client-cert-file",
        "The certificate shown to one's own client port.",
    )
    .warned(OWN_PORT),
    tls("client-key-file", FlagKind::Text, "", "client-transport-security.client-key-file", "The key of that certificate.")
        .warned(OWN_PORT),
    tls(
        "client-cert-auth",
        FlagKind::Bool,
        "false",
        "client-transport-security.client-cert-auth",
        "Clients must show a certificate.",
    ),
    flag("client-crl-file", FlagKind::Text, "", "Certificates of clients that were revoked.").not_in_file(),
    tls(
        "client-cert-allowed-hostname",
        FlagKind::Words,
        "",
        "client-transport-security.allowed-hostname",
        "Names that clients' certificates may carry.",
    ),
    // etcd has it in its file alone.
    tls(
        "client-cert-allowed-cn",
        FlagKind::Words,
        "",
        "client-transport-security.allowed-cn",
        "Common names that clients' certificates may carry.",
    )
    .ours(),
    tls("trusted-ca-file", FlagKind::Text, "", "client-transport-security.trusted-ca-file", "Whose word is taken for clients."),
    tls("auto-tls", FlagKind::Bool, "false", "client-transport-security.auto-tls", "Certificates of its own making for clients."),
    tls("peer-cert-file", FlagKind::Text, "", "peer-transport-security.cert-file", "The certificate for other members."),
    tls("peer-key-file", FlagKind::Text, "", "peer-transport-security.key-file", "The key of that certificate."),
    tls(
        "peer-client-cert-file",
        FlagKind::Text,
        "",
        "peer-transport-security.client-cert-file",
        "The certificate shown to other members.",
    ),
    tls("peer-client-key-file", FlagKind::Text, "", "peer-transport-security.client-key-file", "The key of that certificate."),
    tls(
        "peer-client-cert-auth",
        FlagKind::Bool,
        "false",
        "peer-transport-security.client-cert-auth",
        "Members must show a certificate.",
    ),
    tls(
        "peer-trusted-ca-file",
        FlagKind::Text,
        "",
        "peer-transport-security.trusted-ca-file",
        "Whose word is taken for members.",
    ),
    tls(
        "peer-auto-tls",
        FlagKind::Bool,
        "false",
        "peer-transport-security.auto-tls",
        "Certificates of its own making for members.",
    ),
    flag("peer-crl-file", FlagKind::Text, "", "Certificates of members that were revoked.").not_in_file(),
    tls(
        "peer-cert-allowed-cn",
        FlagKind::Words,
        "",
        "peer-transport-security.allowed-cn",
        "Common names that members' certificates may carry.",
    ),
    tls(
        "peer-cert-allowed-hostname",
        FlagKind::Words,
        "",
        "peer-transport-security.allowed-hostname",
        "Names that members' certificates may carry.",
    ),
    flag("peer-skip-client-san-verification", FlagKind::Bool, "false", "Do not look at the names in members' certificates.")
        .key("peer-transport-security.skip-client-san-verification")
        .new_in_36(),
    flag("experimental-peer-skip-client-san-verification", FlagKind::Bool, "false", "The same, by its older name.").not_in_file(),
    flag(
        "self-signed-cert-validity",
        FlagKind::Number(u32::MAX as u64),
        "1",
        "Years for which certificates of its own making are good.",
    ),
    flag("cipher-suites", FlagKind::Words, "", "Ciphers that may be used."),
    flag("tls-min-version", FlagKind::Text, "TLS1.2", "The oldest TLS that may be used."),
    flag("tls-max-version", FlagKind::Text, "", "The newest TLS that may be used."),
    flag("cors", FlagKind::Words, "*", "Origins whose pages may call this member."),
    flag("host-whitelist", FlagKind::Words, "*", "Host names under which HTTP clients may call."),
    flag("auth-token", FlagKind::Text, "simple", "How tokens are made: simple, or jwt with its options."),
    flag("bcrypt-cost", FlagKind::Number(u32::MAX as u64), "10", "The cost of hashing passwords."),
    flag("auth-token-ttl", FlagKind::Number(u32::MAX as u64), "300", "Seconds for which a simple token is good."),
];
