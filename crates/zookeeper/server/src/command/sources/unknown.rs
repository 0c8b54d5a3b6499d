//! Warnings about keys and JVM options that the key table does not list.

use super::super::keys::{self, JavaKeyLookup, PROMETHEUS_PROVIDER};
use super::SystemPropertyFlags;
use cli::nearest::{nearest, no_effect_message};

/// Keys that guides recommend, but that Java never reads: the name, the intended key, and the actual behavior.
const GUIDE_KEYS: [(&str, Option<&str>, &str); 3] = [
    (
        "requireClientAuthScheme",
        Some("sessionRequireClientSASLAuth=true"),
        "it requires nothing, and does not reject anonymous clients",
    ),
    ("jaasLoginRenew", None, "Kerberos tickets are renewed automatically"),
    ("myid", None, "the id comes from the file myid in dataDir"),
];
const JMX_PREFIXES: [&str; 3] = ["com.sun.management.", "java.rmi.server.", "zookeeper.jmx."];
const JDK_TLS_PREFIXES: [&str; 3] = ["jdk.tls.", "javax.net.ssl.", "com.sun.net.ssl."];
/// Variables of logback.xml and log4j.properties, which most start scripts set.
const LOGGING_PREFIXES: [&str; 5] = ["log.", "root.logger", "console.", "tracelog.", "auditlog."];

/// The warning for an unknown key. It omits the value, which may be a password.
pub(super) fn key_warning(key: &str) -> String {
    let name = key.trim_start_matches("-D").trim_start_matches("zookeeper.");
    format!("unknown key {}{} {}", key.escape_debug(), explanation(name), no_effect_message(name, suggest(name)))
}

/// The warning for a flag that sets no key, or `None` if the flag is meant for the JVM or a library.
pub(super) fn flag_warning(flag: &str) -> Option<String> {
    if has_prefix(flag, &JDK_TLS_PREFIXES) {
        return Some(format!("-D{flag} {}; use the ssl.* keys", no_effect_message(flag, None)));
    }

    let name = flag.trim_start_matches("zookeeper.");
    let is_for_server = name != flag
        || keys::find(name).is_some()
        || GUIDE_KEYS.iter().any(|(key, ..)| *key == name)
        || name.starts_with("quorum.");
    if !is_for_server || has_prefix(name, &LOGGING_PREFIXES) {
        return None;
    }

    let suggestion = suggest(name).map(|known| match keys::find(known).map(|key| key.lookup) {
        Some(JavaKeyLookup::File) => format!("{known} in zoo.cfg"),
        Some(JavaKeyLookup::Flags | JavaKeyLookup::EnsembleWideFlags) => format!("-D{known}"),
        _ => format!("-Dzookeeper.{known}"),
    });
    Some(format!(
        "unknown flag -D{}{} {}",
        flag.escape_debug(),
        explanation(name),
        no_effect_message(name, suggestion.as_deref())
    ))
}

pub(super) fn is_jmx_flag(flag: &str) -> bool {
    has_prefix(flag, &JMX_PREFIXES)
}

/// One warning for all JMX settings, and one for each other Java agent.
pub(super) fn jmx_and_agent_warnings(flags: &SystemPropertyFlags) -> Vec<String> {
    let is_jmx_agent = |agent: &String| ["jmx", "prometheus", "jolokia"].iter().any(|word| agent.to_lowercase().contains(word));
    let (mut jmx, agents): (Vec<String>, Vec<String>) = flags.agents.iter().cloned().partition(is_jmx_agent);
    jmx.extend(flags.jmx_variables.iter().map(|&name| name.to_owned()));
    jmx.extend(flags.flags.iter().filter(|flag| is_jmx_flag(&flag.name)).map(|flag| format!("-D{}", flag.name)));
    let mut warnings: Vec<String> =
        agents.iter().map(|agent| format!("{agent} has no effect: Quorate does not run on a JVM")).collect();
    if !jmx.is_empty() {
        warnings.push(format!(
            "JMX settings have no effect ({}); use the Prometheus endpoint: metricsProvider.className={PROMETHEUS_PROVIDER} \
             serves /metrics on metricsProvider.httpPort (default 7000)",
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
    if let Some((_, intended, _)) = GUIDE_KEYS.iter().find(|(key, ..)| *key == name) {
        return *intended;
    }
    if keys::find(name).is_some() {
        return Some(name);
    }
    let lowercase = name.to_lowercase();
    let known: Vec<String> = keys::all().map(|key| key.name.to_lowercase()).collect();
    let known = || known.iter().map(String::as_str);
    let found = known().find(|key| key.ends_with(&format!(".{lowercase}")));
    let found = known().find(|key| *key == lowercase).or(found).or_else(|| nearest(&lowercase, known()))?;
    keys::all().map(|key| key.name).find(|key| key.eq_ignore_ascii_case(found))
}

fn has_prefix(name: &str, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| name.starts_with(prefix))
}
