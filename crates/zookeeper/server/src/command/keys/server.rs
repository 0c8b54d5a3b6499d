//! Keys for a server's basic settings and client addresses.

use super::super::value::{OPTIONAL_COUNT, PORT, POSITIVE, ValueKind};
use super::{JavaKeyLookup, ZooCfgKey, file_key, key};

pub(super) const KEYS: &[ZooCfgKey] = &[
    file_key("dataDir", ValueKind::Text, ""),
    file_key("dataLogDir", ValueKind::Text, ""),
    file_key("clientPort", PORT, ""),
    file_key("clientPortAddress", ValueKind::Text, ""),
    key("java.net.preferIPv4Stack", ValueKind::Text, "false").with_lookup(JavaKeyLookup::Flags),
    file_key("clientPortListenBacklog", OPTIONAL_COUNT, "-1"),
    file_key("secureClientPort", PORT, ""),
    file_key("secureClientPortAddress", ValueKind::Text, ""),
    key("client.portUnification", ValueKind::Bool, "false"),
    file_key("tickTime", POSITIVE, "3000"),
    key("quorate.failureDetector", ValueKind::Bool, "true"),
    key("quorate.leaderPriority", ValueKind::Number(0, replica::LeaderPriority::MAX as i64), "50"),
    key("leaderServes", ValueKind::YesNo, "yes"),
    key("readonlymode.enabled", ValueKind::Bool, "false").with_lookup(JavaKeyLookup::Flags),
];
