//! Keys and JVM options that have no effect, because the key table does not list them or Java reads
//! them elsewhere.

use super::super::keys::{self, JavaKeyLookup, PROMETHEUS_PROVIDER, ZooCfgKey};
use super::{KeySource, LocatedValue, SystemPropertyFlag, SystemPropertyFlags};
use cli::nearest::{nearest, no_effect_message};
use std::sync::LazyLock;

/// Keys that guides recommend, but that Java never reads: the name, the intended key, and the
/// actual behavior.
const GUIDE_KEYS: [(&str, Option<&str>, &str); 4] = [
    (
        "requireClientAuthScheme",
        Some("sessionRequireClientSASLAuth=true"),
        "it requires nothing, and does not reject anonymous clients",
    ),
    ("jaasLoginRenew", None, "Kerberos tickets are renewed automatically"),
    ("ssl.client.enable", None, "only Kafka's clients read it"),
    ("myid", None, "the id comes from the file myid in dataDir"),
];
const JMX_PREFIXES: [&str; 3] = ["com.sun.management.", "java.rmi.server.", "zookeeper.jmx."];
const JDK_TLS_PREFIXES: [&str; 3] = ["jdk.tls.", "javax.net.ssl.", "com.sun.net.ssl."];
/// Variables of logback.xml and log4j.properties, which most start scripts set.
const LOGGING_PREFIXES: [&str; 5] = ["log.", "root.logger", "console.", "tracelog.", "auditlog."];
/// An unknown name with one of these prefixes, in any case, is meant to restrict access.
const SECURITY_PREFIXES: [&str; 17] = [
    "ssl",
    "tls",
    "sasl",
    "secur",
    "auth",
    "x509",
    "kerberos.",
    "digestauth",
    "enforce.auth",
    "sessionrequire",
    "quorum.auth",
    "quorum.ssl",
    "admin.ssl",
    "admin.auth",
    "client.ssl",
    "quorate.ssl",
    "quorate.quorum.auth",
];

/// A key or flag that has no effect.
#[derive(Clone, Debug)]
pub(super) struct UnreadSetting {
    pub(super) location: KeySource,
    pub(super) value: String,
    /// Omits the value, which may be a password.
    pub(super) message: String,
    pub(super) risk: Risk,
}

/// The protection that may be missing because a setting has no effect.
#[derive(Clone, Copy, Debug)]
pub(super) enum Risk {
    None,
    /// That of this security key, unless the key has the same value.
    Key(&'static ZooCfgKey),
    /// A restriction of TLS in the JDK.
    JdkTls,
    /// The name has a security prefix, but resembles no key.
    Unknown,
}

impl UnreadSetting {
    pub(super) fn warning(&self) -> String {
        format!("{}: {}", self.location, self.message)
    }
}

pub(super) fn unknown_key(LocatedValue { key, value, location }: LocatedValue) -> UnreadSetting {
    let name = key.trim_start_matches("-D").trim_start_matches("zookeeper.");
    let intended = suggest(name);
    let message = format!(
        "unknown key {}{} {}",
        key.escape_debug(),
        explanation(name),
        no_effect_message(name, intended)
    );
    UnreadSetting { location, value, message, risk: risk(name, intended) }
}

/// For a flag that sets no key. Returns `None` if the flag is meant for the JVM or a library.
pub(super) fn unknown_flag(flag: &SystemPropertyFlag) -> Option<UnreadSetting> {
    let full_name = flag.name.as_str();
    if has_prefix(full_name, &JDK_TLS_PREFIXES) {
        let message =
            format!("-D{full_name} {}; use the ssl.* keys", no_effect_message(full_name, None));
        return Some(unread_flag(
            flag,
            message,
            if restricts_tls(flag) { Risk::JdkTls } else { Risk::None },
        ));
    }

    let name = full_name.trim_start_matches("zookeeper.");
    let is_for_server = name != full_name
        || keys::find(name).is_some()
        || GUIDE_KEYS.iter().any(|(key, ..)| *key == name)
        || name.starts_with("quorum.");
    if !is_for_server || has_prefix(name, &LOGGING_PREFIXES) {
        return None;
    }

    let intended = suggest(name);
    let suggestion = intended.map(|known| match keys::find(known).map(|key| key.lookup) {
        Some(JavaKeyLookup::File) => format!("{known} in zoo.cfg"),
        Some(JavaKeyLookup::Flags | JavaKeyLookup::EnsembleWideFlags) => format!("-D{known}"),
        _ => format!("-Dzookeeper.{known}"),
    });
    let effect = no_effect_message(name, suggestion.as_deref());
    Some(unread_flag(
        flag,
        format!("unknown flag -D{}{} {effect}", full_name.escape_debug(), explanation(name)),
        risk(name, intended),
    ))
}

/// For a flag whose key Java reads only from zoo.cfg, as `name`.
pub(super) fn file_key_as_flag(
    flag: &SystemPropertyFlag,
    key: &'static ZooCfgKey,
    name: &str,
) -> UnreadSetting {
    let message = format!("-D{} has no effect, as in Java: set {name} in zoo.cfg", flag.name);
    unread_flag(flag, message, if key.is_security() { Risk::Key(key) } else { Risk::None })
}

fn unread_flag(flag: &SystemPropertyFlag, message: String, risk: Risk) -> UnreadSetting {
    UnreadSetting { location: flag.location.clone(), value: flag.value.clone(), message, risk }
}

fn risk(name: &str, intended: Option<&str>) -> Risk {
    // Images and templates write these keys, and their warnings state the actual behavior.
    if GUIDE_KEYS.iter().any(|(key, ..)| *key == name) {
        return Risk::None;
    }
    match intended.and_then(keys::find) {
        Some(key) if key.is_security() => Risk::Key(key),
        _ if keys::find(name).is_none() && has_prefix(&name.to_lowercase(), &SECURITY_PREFIXES) => {
            Risk::Unknown
        }
        _ => Risk::None,
    }
}

/// Whether Java would reject a connection with this flag that Quorate accepts. TLS 1.2 is Quorate's
/// minimum.
fn restricts_tls(flag: &SystemPropertyFlag) -> bool {
    match flag.name.rsplit('.').next().unwrap_or_default() {
        "protocols" => !flag.value.contains("TLSv1.2"),
        "cipherSuites" | "SignatureSchemes" | "namedGroups" => !flag.value.is_empty(),
        "checkRevocation" => flag.value.eq_ignore_ascii_case("true"),
        _ => false,
    }
}

pub(super) fn is_jmx_flag(flag: &str) -> bool {
    has_prefix(flag, &JMX_PREFIXES)
}

/// One warning for all JMX settings, and one for each other Java agent.
pub(super) fn jmx_and_agent_warnings(flags: &SystemPropertyFlags) -> Vec<String> {
    let is_jmx_agent = |agent: &String| {
        ["jmx", "prometheus", "jolokia"].iter().any(|word| agent.to_lowercase().contains(word))
    };
    let (mut jmx, agents): (Vec<String>, Vec<String>) =
        flags.agents.iter().cloned().partition(is_jmx_agent);
    jmx.extend(flags.jmx_variables.iter().map(|&name| name.to_owned()));
    jmx.extend(
        flags
            .flags
            .iter()
            .filter(|flag| is_jmx_flag(&flag.name))
            .map(|flag| format!("-D{}", flag.name)),
    );
    let mut warnings: Vec<String> = agents
        .iter()
        .map(|agent| format!("{agent} has no effect: Quorate does not run on a JVM"))
        .collect();
    if !jmx.is_empty() {
        warnings.push(format!(
            "JMX settings have no effect ({}); use the Prometheus endpoint: \
             metricsProvider.className={PROMETHEUS_PROVIDER} serves /metrics on \
             metricsProvider.httpPort (default 7000)",
            jmx.join(", ")
        ));
    }
    warnings
}

fn explanation(name: &str) -> String {
    GUIDE_KEYS
        .iter()
        .find(|(key, ..)| *key == name)
        .map(|(.., behavior)| format!(" (as in Java, {behavior})"))
        .unwrap_or_default()
}

/// Finds the intended key for a misspelling, or for a name that lacks its prefix.
fn suggest(name: &str) -> Option<&str> {
    static LOWERCASE_KEYS: LazyLock<Vec<String>> =
        LazyLock::new(|| keys::all().map(|key| key.name.to_lowercase()).collect());

    if let Some((_, intended, _)) = GUIDE_KEYS.iter().find(|(key, ..)| *key == name) {
        return *intended;
    }
    if keys::find(name).is_some() {
        return Some(name);
    }
    let lowercase = name.to_lowercase();
    let suffix = format!(".{lowercase}");
    let known = || LOWERCASE_KEYS.iter().map(String::as_str);
    let found = known().find(|key| key.ends_with(&suffix));
    let found =
        known().find(|key| *key == lowercase).or(found).or_else(|| nearest(&lowercase, known()))?;
    keys::all().map(|key| key.name).find(|key| key.eq_ignore_ascii_case(found))
}

fn has_prefix(name: &str, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| name.starts_with(prefix))
}
