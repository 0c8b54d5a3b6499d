//! Flags for TLS and access control.

use super::{Flag, flag};
use crate::command::value::FlagKind;

const OWN_PORT: &str = "a member never connects to its own client port";

const fn tls(
    name: &'static str,
    kind: FlagKind,
    default: &'static str,
    key: &'static str,
    help: &'static str,
) -> Flag {
    flag(name, kind, default, help).key(key)
}

pub(super) const FLAGS: &[Flag] = &[
    tls(
        "cert-file",
        FlagKind::Text,
        "",
        "client-transport-security.cert-file",
        "TLS server certificate for client connections.",
    ),
    tls(
        "key-file",
        FlagKind::Text,
        "",
        "client-transport-security.key-file",
        "Private key for --cert-file.",
    ),
    tls(
        "client-cert-file",
        FlagKind::Text,
        "",
        "client-transport-security.client-cert-file",
        "Client certificate for connections to this member's own client port.",
    )
    .ignored(OWN_PORT),
    tls(
        "client-key-file",
        FlagKind::Text,
        "",
        "client-transport-security.client-key-file",
        "Private key for --client-cert-file.",
    )
    .ignored(OWN_PORT),
    tls(
        "client-cert-auth",
        FlagKind::Bool,
        "false",
        "client-transport-security.client-cert-auth",
        "Require clients to present a certificate.",
    ),
    flag("client-crl-file", FlagKind::Text, "", "Revocation list (CRL) for client certificates.")
        .key("ClientTLSInfo.CRLFile"),
    tls(
        "client-cert-allowed-hostname",
        FlagKind::List,
        "",
        "client-transport-security.allowed-hostname",
        "Allowed host names in client certificates.",
    ),
    // etcd accepts this setting only in the configuration file.
    tls(
        "client-cert-allowed-cn",
        FlagKind::List,
        "",
        "client-transport-security.allowed-cn",
        "Allowed common names in client certificates.",
    )
    .quorate_only(),
    tls(
        "trusted-ca-file",
        FlagKind::Text,
        "",
        "client-transport-security.trusted-ca-file",
        "CA bundle for verifying client certificates.",
    ),
    tls(
        "auto-tls",
        FlagKind::Bool,
        "false",
        "client-transport-security.auto-tls",
        "Generate a self-signed certificate for client connections.",
    ),
    tls(
        "peer-cert-file",
        FlagKind::Text,
        "",
        "peer-transport-security.cert-file",
        "TLS certificate for peer connections.",
    ),
    tls(
        "peer-key-file",
        FlagKind::Text,
        "",
        "peer-transport-security.key-file",
        "Private key for --peer-cert-file.",
    ),
    tls(
        "peer-client-cert-file",
        FlagKind::Text,
        "",
        "peer-transport-security.client-cert-file",
        "Client certificate for outgoing peer connections.",
    ),
    tls(
        "peer-client-key-file",
        FlagKind::Text,
        "",
        "peer-transport-security.client-key-file",
        "Private key for --peer-client-cert-file.",
    ),
    tls(
        "peer-client-cert-auth",
        FlagKind::Bool,
        "false",
        "peer-transport-security.client-cert-auth",
        "Require peers to present a certificate.",
    ),
    tls(
        "peer-trusted-ca-file",
        FlagKind::Text,
        "",
        "peer-transport-security.trusted-ca-file",
        "CA bundle for verifying peer certificates.",
    ),
    tls(
        "peer-auto-tls",
        FlagKind::Bool,
        "false",
        "peer-transport-security.auto-tls",
        "Generate a self-signed certificate for peer connections.",
    ),
    flag("peer-crl-file", FlagKind::Text, "", "Revocation list (CRL) for peer certificates.")
        .key("PeerTLSInfo.CRLFile"),
    tls(
        "peer-cert-allowed-cn",
        FlagKind::List,
        "",
        "peer-transport-security.allowed-cn",
        "Allowed common names in peer certificates.",
    ),
    tls(
        "peer-cert-allowed-hostname",
        FlagKind::List,
        "",
        "peer-transport-security.allowed-hostname",
        "Allowed host names in peer certificates.",
    ),
    flag(
        "peer-skip-client-san-verification",
        FlagKind::Bool,
        "false",
        "Skip SAN verification of peers' client certificates.",
    )
    .key("peer-transport-security.skip-client-san-verification")
    .new_in_36(),
    flag(
        "experimental-peer-skip-client-san-verification",
        FlagKind::Bool,
        "false",
        "Older name of --peer-skip-client-san-verification.",
    ),
    flag(
        "self-signed-cert-validity",
        FlagKind::Number(u32::MAX as u64),
        "1",
        "Validity of generated self-signed certificates, in years.",
    ),
    flag("cipher-suites", FlagKind::List, "", "Comma-separated list of allowed TLS cipher suites."),
    flag("tls-min-version", FlagKind::Text, "TLS1.2", "Minimum TLS version."),
    flag("tls-max-version", FlagKind::Text, "", "Maximum TLS version."),
    flag(
        "cors",
        FlagKind::List,
        "",
        "Comma-separated origins of the web pages that may use the JSON gateway, or * for all, \
         which is etcd's default.",
    )
    .differs(),
    flag(
        "host-whitelist",
        FlagKind::List,
        "*",
        "Comma-separated host names allowed in HTTP client requests.",
    ),
    flag("auth-token", FlagKind::Text, "simple", "Auth token type: simple, or jwt with options."),
    flag(
        "anonymous-cluster-info",
        FlagKind::Bool,
        "false",
        "Let unauthenticated clients read the member list, status and alarms. Patroni up to 4.1.0 \
         needs this.",
    )
    .quorate_only(),
    flag(
        "bcrypt-cost",
        FlagKind::Number(u32::MAX as u64),
        "10",
        "bcrypt cost for hashing passwords, from 4 to 31.",
    ),
    flag(
        "auth-token-ttl",
        FlagKind::Number(u64::MAX),
        "300",
        "Lifetime of an idle simple token, in seconds.",
    ),
];
