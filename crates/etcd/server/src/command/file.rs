//! Parses etcd's YAML configuration file. Keys match the flag names, except in the TLS, socket and
//! discovery sections.
//!
//! Each part of a file that has no effect causes a warning, or an error if it looks like a security
//! setting.

mod yaml;

use super::error::{ConfigError, Source};
use super::flags::{self, Flag, FlagSupport};
use super::value::{ExpectedValue, FlagKind, ParsedFlagValue};
use cli::nearest::{is_security_setting, nearest, no_effect_message};
use cli::text;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use yaml::{Mapping, Node};

/// Access restrictions that etcd also reads under the names of its Go fields, each with the
/// documented setting.
const GO_TLS_FIELDS: [(&str, &str); 4] = [
    ("tlsinfo.allowedcn", "allowed-cn"),
    ("tlsinfo.allowedhostname", "allowed-hostname"),
    ("tlsinfo.servername", "allowed-hostname"),
    ("tlsinfo.ciphersuites", "cipher-suites"),
];

/// The one key of etcd that has no effect there either, and would only relax a check.
const CLIENT_SKIP_SAN_KEY: &str = "client-transport-security.skip-client-san-verification";

type Values = BTreeMap<&'static str, (ParsedFlagValue, Source)>;

/// Reads a file into a map from flag name to value.
pub(super) fn read(path: &str, warnings: &mut Vec<String>) -> Result<Values, ConfigError> {
    let file_error = |reason: String| ConfigError::File { path: path.to_owned(), reason };
    let bytes = text::read(Path::new(path)).map_err(|error| file_error(error.to_string()))?;
    // Invalid UTF-8 is allowed only in comments.
    let text = String::from_utf8_lossy(&bytes);
    let (documents, error) = yaml::parse(&text);
    let syntax_error = |reason: &str| match no_break_space_line(&text) {
        Some(line) => file_error(format!(
            "{reason}; line {line} has a no-break space (U+00A0), which YAML does not treat as a \
             space"
        )),
        None => file_error(reason.to_owned()),
    };

    let mut reader =
        YamlConfigReader { path, values: Values::new(), keys: BTreeSet::new(), warnings };
    match (documents.first(), &error) {
        (Some(Node::Mapping(entries)), _) => reader.mapping("", entries)?,
        (_, Some(error)) => return Err(syntax_error(error)),
        (document, None) if document.is_none_or(is_empty) => {}
        _ => return Err(syntax_error("expected a mapping of `key: value` pairs")),
    }

    if error.is_some() || !documents.iter().skip(1).all(is_empty) {
        let is_key = |key: &&str| {
            key.chars().all(|character| character.is_ascii_alphanumeric() || character == '-')
        };
        let mut keys =
            text.lines().filter_map(|line| Some(line.split_once(':')?.0.trim())).filter(is_key);
        if let Some(key) = keys.find(|key| is_security_setting(key) && !reader.keys.contains(*key))
        {
            return Err(file_error(format!(
                "the security setting {key} follows the first YAML document, and would have no \
                 effect; check for `---` and for an indented first key"
            )));
        }
        reader.warnings.push(format!(
            "all settings after the first YAML document of {path} have no effect, as in etcd; \
             check for `---` and for an indented first key"
        ));
    }
    Ok(reader.values)
}

/// Returns the number of the first line that has a no-break space outside a comment.
fn no_break_space_line(text: &str) -> Option<usize> {
    let index = text.lines().position(|line| {
        line.chars()
            .take_while(|&character| character != '#')
            .any(|character| character == '\u{a0}')
    })?;
    Some(index + 1)
}

struct YamlConfigReader<'a> {
    path: &'a str,
    values: Values,
    /// The keys that have been read, without their sections.
    keys: BTreeSet<String>,
    warnings: &'a mut Vec<String>,
}

impl YamlConfigReader<'_> {
    fn mapping(&mut self, section: &str, entries: &Mapping) -> Result<(), ConfigError> {
        for (key, node) in entries {
            let name = format!("{section}{key}");
            if is_implied_by_ca_file(&name, node, entries) {
                self.warnings.push(format!(
                    "unknown key {name:?} has no effect, and trusted-ca-file already implies it"
                ));
            } else {
                self.entry(&name, node)?;
            }
            self.keys.insert(key.clone());
        }
        Ok(())
    }

    fn entry(&mut self, key: &str, node: &Node) -> Result<(), ConfigError> {
        match (find(key), node) {
            // A key without a value keeps the default, as in etcd's sample file.
            (Some(_), Node::Null) => Ok(()),
            (Some(flag), _) => match self.set(flag, node) {
                Err(error) if tolerates_invalid_value(flag) => {
                    self.warnings.push(format!("{error}; the key has no effect"));
                    Ok(())
                }
                result => result,
            },
            (None, _) if !is_section(key) => self.unknown_key(key, node),
            (None, Node::Mapping(entries)) => self.mapping(&format!("{key}."), entries),
            (None, _) if is_empty(node) => Ok(()),
            (None, _) => Err(self.error(format!("{key} must contain indented `key: value` pairs"))),
        }
    }

    fn unknown_key(&mut self, key: &str, node: &Node) -> Result<(), ConfigError> {
        let lowercase = key.to_lowercase();
        if let Some((_, setting)) =
            GO_TLS_FIELDS.iter().find(|(field, _)| lowercase.ends_with(field) && !is_empty(node))
        {
            return Err(self.error(format!(
                "{key} is not supported, and ignoring it would weaken TLS; use {setting}"
            )));
        }
        let message = no_effect_message(key, suggest(&lowercase));
        if is_security_setting(key) && !is_unset(node) && lowercase != CLIENT_SKIP_SAN_KEY {
            return Err(
                self.error(format!("correct or remove the unknown key {key:?}: it {message}"))
            );
        }
        self.warnings
            .push(format!("unknown key {key:?} in the configuration file {} {message}", self.path));
        Ok(())
    }

    fn error(&self, reason: String) -> ConfigError {
        ConfigError::File { path: self.path.to_owned(), reason }
    }

    fn set(&mut self, flag: &'static Flag, node: &Node) -> Result<(), ConfigError> {
        let text = match node {
            // A common name may contain a comma.
            Node::Sequence(items) if flag.name.ends_with("allowed-cn") => {
                let names =
                    items.iter().map(|item| item.text().map(str::to_owned)).collect::<Option<_>>();
                let names = names
                    .ok_or_else(|| self.error("allowed-cn must be a list of names".to_owned()))?;
                self.values.insert(flag.name, (ParsedFlagValue::List(names), Source::File));
                return Ok(());
            }
            Node::Sequence(items) if matches!(flag.kind, FlagKind::List) => {
                Some(items.iter().filter_map(Node::text).collect::<Vec<_>>().join(","))
            }
            node => node.text().map(str::to_owned),
        };

        let invalid_value = |expected| ConfigError::InvalidValue {
            flag: flag.name,
            value: match &text {
                Some(_) if flag.is_secret() => "(hidden)".to_owned(),
                Some(text) => text.clone(),
                None => {
                    if matches!(node, Node::Mapping(_)) { "a mapping" } else { "a list" }.to_owned()
                }
            },
            source: Source::File,
            expected,
        };
        let value = match (&text, flag.kind) {
            (None, _) => return Err(invalid_value(ExpectedValue("a single value".to_owned()))),
            (Some(text), _) if text.contains(char::REPLACEMENT_CHARACTER) => {
                return Err(invalid_value(ExpectedValue("valid UTF-8".to_owned())));
            }
            // YAML 1.1 booleans, which etcd's parser accepts.
            (Some(text), FlagKind::Bool) if is_one_of(text, &["yes", "on", "y"]) => {
                Ok(ParsedFlagValue::Bool(true))
            }
            (Some(text), FlagKind::Bool) if is_one_of(text, &["no", "off", "n"]) => {
                Ok(ParsedFlagValue::Bool(false))
            }
            // YAML 1.1 tools rewrite `off` as `false`.
            (Some(text), _) if flag.name == "proxy" && is_one_of(text, &["false", "no"]) => {
                return Ok(());
            }
            // etcd accepts only nanoseconds here. The flag syntax is unambiguous, so accept it too.
            (Some(text), FlagKind::Duration) => match text.parse() {
                Ok(nanoseconds) => Ok(ParsedFlagValue::Duration(nanoseconds)),
                Err(_) => ParsedFlagValue::parse(flag.kind, text),
            },
            // An empty value keeps etcd's default.
            (Some(text), FlagKind::Urls | FlagKind::List | FlagKind::OneOf(_))
                if text.is_empty() =>
            {
                return Ok(());
            }
            (Some(text), kind) => ParsedFlagValue::parse(kind, text),
        };

        self.values.insert(flag.name, (value.map_err(invalid_value)?, Source::File));
        Ok(())
    }
}

/// Whether an unknown key that installation guides write requests only what `trusted-ca-file` in
/// the same section does.
fn is_implied_by_ca_file(key: &str, node: &Node, section: &Mapping) -> bool {
    let ca_file =
        section.iter().find(|(key, _)| key == "trusted-ca-file").and_then(|(_, node)| node.text());
    match key {
        _ if ca_file.is_none_or(str::is_empty) => false,
        "peer-transport-security.peer-client-cert-auth" => true,
        "peer-transport-security.ca-file" | "client-transport-security.ca-file" => {
            node.text() == ca_file
        }
        _ => false,
    }
}

/// Whether the key has no effect here, or none in the newest etcd.
fn tolerates_invalid_value(flag: &Flag) -> bool {
    matches!(flag.support, FlagSupport::Ignored(_)) || flag.name.starts_with("experimental-")
}

/// Finds the intended key for a misspelling, a flag or variable name, or a key in the wrong
/// section.
fn suggest(key: &str) -> Option<&'static str> {
    let key = key.trim_start_matches("etcd_").trim_start_matches('-').replace('_', "-");
    let keys = || flags::all().filter_map(|flag| flag.key);
    let (section, name) = key.rsplit_once('.').unwrap_or(("", &key));
    let by_flag = |name: &str| flags::find(name).and_then(|flag| flag.key);
    let longer = || {
        keys().find(|known| {
            !section.is_empty() && known.starts_with(section) && known.ends_with(name)
        })
    };
    let sections = keys().filter_map(|known| Some(known.rsplit_once('.')?.0));
    let similar_flag = || by_flag(nearest(name, flags::all().map(|flag| flag.name))?);
    by_flag(name)
        .or_else(longer)
        .or_else(|| nearest(&key, keys().chain(sections)))
        .or_else(similar_flag)
}

fn is_empty(node: &Node) -> bool {
    node.text() == Some("") || matches!(node, Node::Sequence(items) if items.is_empty())
}

/// Whether the value requests nothing, like those in a file that lists every key.
fn is_unset(node: &Node) -> bool {
    match node {
        Node::Mapping(entries) => entries.iter().all(|(_, node)| is_unset(node)),
        _ => {
            is_empty(node)
                || node.text().is_some_and(|text| is_one_of(text, &["false", "no", "off", "0"]))
        }
    }
}

fn is_one_of(text: &str, words: &[&str]) -> bool {
    words.iter().any(|word| word.eq_ignore_ascii_case(text))
}

fn find(key: &str) -> Option<&'static Flag> {
    flags::all().find(|flag| flag.key.is_some_and(|known| known.eq_ignore_ascii_case(key)))
}

fn is_section(key: &str) -> bool {
    let prefix = format!("{}.", key.to_lowercase());
    flags::all().any(|flag| flag.key.is_some_and(|known| known.to_lowercase().starts_with(&prefix)))
}
