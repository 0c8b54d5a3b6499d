//! Checks the labels and defaults of the settings in docs/reference/.

use std::fs;
use std::path::{Path, PathBuf};

/// Parsing is all that these need, because each has only one valid value.
const SINGLE_VALUE: [&str; 2] = ["--logger", "electionAlg"];
/// Files and directories that name settings without applying them to a server.
const NOT_READERS: [&str; 14] = [
    "flags",
    "keys",
    "tests",
    "file",
    "pod",
    "container",
    "dry_run",
    "scripts",
    "inactive",
    "unknown",
    "from_flags",
    "running_java",
    "gateway",
    "help",
];

struct Setting {
    name: String,
    default: String,
    support: String,
}

/// A setting counts as read if the code that builds the configuration names it.
#[test]
fn code_reads_exactly_the_supported_settings() {
    let products: [(&str, &[&str]); 2] = [
        ("etcd-flags.md", &["etcd/server/src/command", "etcd/server/src/command.rs"]),
        (
            "zookeeper-keys.md",
            &[
                "zookeeper/server/src/command",
                "zookeeper/server/src/command.rs",
                "zookeeper/config/src",
                "zookeeper/wire/src/config/text.rs",
            ],
        ),
    ];
    let mut errors = Vec::new();
    for (page, paths) in products {
        let code: String =
            paths.iter().map(|path| code(&root().join("crates").join(path))).collect();
        for Setting { name, support, .. } in settings(page) {
            let is_supported = ["supported", "partially supported", "Quorate only"]
                .iter()
                .any(|label| support.starts_with(label));
            let is_read = is_read(&name, &code);
            if is_supported && !is_read && !SINGLE_VALUE.contains(&name.as_str()) {
                errors.push(format!("{page} calls {name} supported, but no code reads it"));
            }
            if support.starts_with("always on") && is_read {
                errors.push(format!("{page} calls {name} always on, but code reads it"));
            }
        }
    }
    assert!(errors.is_empty(), "{errors:#?}");
}

/// The reference has its defaults from the parsers' tables. If one changes, update the manual.
#[test]
fn defaults_are_those_that_the_manual_repeats() {
    let all: Vec<Setting> =
        ["etcd-flags.md", "zookeeper-keys.md"].into_iter().flat_map(settings).collect();
    for (name, default) in [
        ("--quota-backend-bytes", "0"),
        ("--auto-compaction-retention", "0"),
        ("--max-learners", "1"),
        ("--pre-vote", "true"),
        ("--failure-detector", "true"),
        ("--leader-priority", "50"),
        ("--scrub-interval", "auto"),
        ("--scrub-bytes-per-second", "8388608"),
        ("--backup-interval", "10s"),
        ("--backup-retention", "7d"),
        ("--audit-log-path", ""),
        ("--target-cluster-version", "keep"),
        ("tickTime", "3000"),
        ("standaloneEnabled", "true"),
        ("autopurge.purgeInterval", "0"),
        ("electionPortBindRetry", "3"),
        ("4lw.commands.whitelist", "srvr"),
        ("admin.serverAddress", "127.0.0.1"),
        ("admin.serverPort", "8080"),
        ("metricsProvider.httpPort", "7000"),
        ("audit.enable", "false"),
        ("quorate.failureDetector", "true"),
        ("quorate.leaderPriority", "50"),
        ("quorate.scrub.intervalMs", "-1"),
        ("quorate.scrub.bytesPerSecond", "8388608"),
        ("quorate.backup.interval", "10s"),
        ("quorate.backup.retention", "7d"),
        ("quorate.log.format", "zookeeper"),
        ("quorate.log.level", "info"),
        ("quorate.log.file", "stderr"),
    ] {
        let setting = all.iter().find(|setting| setting.name == name).expect(name);
        assert_eq!(setting.default, default, "{name}");
    }
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn settings(page: &str) -> Vec<Setting> {
    let text = fs::read_to_string(root().join("docs/reference").join(page)).expect("read page");
    let mut settings = Vec::new();
    for (names, support) in
        text.lines().filter_map(|row| row.strip_prefix("| `")?.split_once(" | "))
    {
        for span in names.split('`').step_by(2).filter(|span| !span.is_empty()) {
            let (name, default) = span.split_once('=').unwrap_or((span, ""));
            let [name, default, support] = [name, default, support].map(str::to_owned);
            settings.push(Setting { name, default, support });
        }
    }
    assert!(settings.len() > 150, "has the format of {page} changed?");
    settings
}

/// The source code at `path`, without comments and tests.
fn code(path: &Path) -> String {
    if NOT_READERS.iter().any(|name| path.file_stem().is_some_and(|stem| stem == *name)) {
        return String::new();
    }
    if let Ok(entries) = fs::read_dir(path) {
        return entries.flatten().map(|entry| code(&entry.path())).collect();
    }
    let text = fs::read_to_string(path).expect("read source file");
    let lines = text.lines().take_while(|line| *line != "mod tests {");
    lines.filter(|line| !line.trim_start().starts_with("//")).collect()
}

fn is_read(name: &str, code: &str) -> bool {
    let has = |literal: &str| code.contains(&format!("\"{literal}\""));
    let name = name.trim_start_matches("--");
    // The code assembles a TLS key from a prefix, the name of a store and a suffix.
    match name.strip_prefix("ssl.quorum.").or_else(|| name.strip_prefix("ssl.")) {
        Some(rest) => match rest.rsplit_once('.') {
            Some((store, suffix)) => has(store) && has(suffix),
            None => has(rest) || has(&format!("{{prefix}}{rest}")),
        },
        None => has(name) || has(name.trim_end_matches('*')),
    }
}
