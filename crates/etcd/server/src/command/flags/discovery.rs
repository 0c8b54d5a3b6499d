//! Flags for discovering the initial members.

use super::{Flag, flag};
use crate::command::value::FlagKind;

const V2: &str = "this flag applies only to v2 discovery, which Quorate does not implement";

pub(super) const FLAGS: &[Flag] = &[
    flag("discovery-srv", FlagKind::Text, "", "DNS domain whose SRV records list the members."),
    flag("discovery-srv-name", FlagKind::Text, "", "Service name suffix for DNS SRV discovery."),
    flag(
        "discovery-endpoints",
        FlagKind::List,
        "",
        "Comma-separated endpoints of the etcd cluster that provides discovery.",
    )
    .key("discovery-config.client.endpoints")
    .new_in_36(),
    flag("discovery-token", FlagKind::Text, "", "Token of the cluster to discover.")
        .key("discovery-config.token")
        .new_in_36(),
    flag(
        "discovery-dial-timeout",
        FlagKind::Duration,
        "2s",
        "Timeout for connecting to the discovery service.",
    )
    .key("discovery-config.client.dial-timeout")
    .new_in_36(),
    flag(
        "discovery-request-timeout",
        FlagKind::Duration,
        "5s",
        "Timeout for a request to the discovery service.",
    )
    .key("discovery-config.client.request-timeout")
    .new_in_36(),
    flag(
        "discovery-keepalive-time",
        FlagKind::Duration,
        "2s",
        "Interval between keepalive pings to the discovery service.",
    )
    .key("discovery-config.client.keepalive-time")
    .new_in_36(),
    flag(
        "discovery-keepalive-timeout",
        FlagKind::Duration,
        "6s",
        "Timeout for the response to a keepalive ping.",
    )
    .key("discovery-config.client.keepalive-timeout")
    .new_in_36(),
    flag(
        "discovery-insecure-transport",
        FlagKind::Bool,
        "true",
        "Default to plaintext for endpoints without a scheme.",
    )
    .key("discovery-config.client.secure.insecure-transport")
    .new_in_36(),
    flag(
        "discovery-insecure-skip-tls-verify",
        FlagKind::Bool,
        "false",
        "Accept any certificate from the discovery service.",
    )
    .key("discovery-config.client.secure.insecure-skip-tls-verify")
    .new_in_36(),
    flag("discovery-cert", FlagKind::Text, "", "Client certificate for the discovery service.")
        .key("discovery-config.client.secure.cert")
        .new_in_36(),
    flag("discovery-key", FlagKind::Text, "", "Private key for --discovery-cert.")
        .key("discovery-config.client.secure.key")
        .new_in_36(),
    flag("discovery-cacert", FlagKind::Text, "", "CA bundle for verifying the discovery service.")
        .key("discovery-config.client.secure.cacert")
        .new_in_36(),
    flag(
        "discovery-user",
        FlagKind::Text,
        "",
        "User of the discovery service, as name or name:password.",
    )
    .key("discovery-config.client.auth.username")
    .new_in_36(),
    flag("discovery-password", FlagKind::Text, "", "Password for --discovery-user.")
        .key("discovery-config.client.auth.password")
        .new_in_36(),
    // etcd accepts these two settings only in the configuration file.
    flag(
        "discovery-auth-token",
        FlagKind::Text,
        "",
        "Auth token for the discovery service, instead of a user and password.",
    )
    .key("discovery-config.client.auth.token")
    .quorate_only(),
    flag(
        "discovery-server-name",
        FlagKind::Text,
        "",
        "Name that the discovery service's certificate must match.",
    )
    .key("discovery-config.client.secure.server-name")
    .quorate_only(),
    flag("discovery", FlagKind::Text, "", "URL of the v2 discovery service.")
        .removed_in_37()
        .rejected_at_first_start(
            "v2 discovery is not implemented, so only a member that has data starts with this flag",
        ),
    flag(
        "discovery-fallback",
        FlagKind::OneOf(&["exit", "proxy"]),
        "exit",
        "Behavior when the discovered cluster is full.",
    )
    .ignored(V2),
    flag("discovery-proxy", FlagKind::Text, "", "HTTP proxy for the v2 discovery service.")
        .removed_in_37()
        .ignored(V2),
];
