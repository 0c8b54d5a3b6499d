//! Parses etcd's YAML configuration file. Keys match the flag names, except in the TLS and socket sections.

use super::error::{ConfigError, Source};
use super::flags::{self, Flag};
use super::value::{ExpectedValue, FlagKind, ParsedFlagValue};
use cli::nearest::nearest;
use cli::text;
use saphyr::{Scalar, ScanError, Yaml, YamlLoader};
use saphyr_parser::Parser;
use std::collections::BTreeMap;
use std::path::Path;

/// Logging keys from older sample files. etcd ignores them, like all unknown keys.
const OBSOLETE_KEYS: [&str; 3] = ["debug", "log-package-levels", "log-output"];

type Values = BTreeMap<&'static str, (ParsedFlagValue, Source)>;

/// Reads a file into a map from flag name to value.
pub(super) fn read(path: &str) -> Result<Values, ConfigError> {
    let file_error = |reason: String| ConfigError::File { path: path.to_owned(), reason };
    let bytes = text::read(Path::new(path)).map_err(|error| file_error(error.to_string()))?;
    // Invalid UTF-8 is allowed only in comments.
    let text = String::from_utf8_lossy(&bytes);
    let documents = documents(&text).map_err(|error| file_error(error.to_string()))?;
    let mut reader = YamlConfigReader { path, values: Values::new() };
    match documents.first() {
        None | Some(Yaml::Value(Scalar::Null)) => {}
        Some(Yaml::Mapping(entries)) => {
            for (key, node) in entries {
                reader.entry("", key, node)?;
            }
        }
        Some(_) => return Err(file_error("expected a mapping of `key: value` pairs".to_owned())),
    }
    Ok(reader.values)
}

/// For duplicate keys the last value wins, as in etcd.
fn documents(text: &str) -> Result<Vec<Yaml<'_>>, ScanError> {
    let mut loader = YamlLoader::default();
    loader.allow_duplicate_keys(true);
    Parser::new_from_str(text).load(&mut loader, true)?;
    match loader.error() {
        Some(error) => Err(error.clone()),
        None => Ok(loader.into_documents()),
    }
}

struct YamlConfigReader<'a> {
    path: &'a str,
    values: Values,
}

impl YamlConfigReader<'_> {
    fn entry(&mut self, section: &str, key: &Yaml<'_>, node: &Yaml<'_>) -> Result<(), ConfigError> {
        let key = format!("{section}{}", scalar(key).unwrap_or_default());
        if let (Yaml::Mapping(entries), true) = (node, is_section(&key)) {
            let section = format!("{key}.");
            return entries.iter().try_for_each(|(key, node)| self.entry(&section, key, node));
        }
        if OBSOLETE_KEYS.contains(&key.as_str()) {
            return Ok(());
        }
        if matches!(node, Yaml::Value(Scalar::Null)) && (is_section(&key) || find(&key).is_some()) {
            // A key without a value keeps the default, as in etcd's sample file.
            return Ok(());
        }
        let flag = find(&key).ok_or_else(|| ConfigError::UnknownKey {
            path: self.path.to_owned(),
            // TLS flags have nested keys in the file, so suggest those first.
            nearest: flags::find(&key)
                .and_then(|flag| flag.key)
                .or_else(|| nearest(&key, flags::all().filter_map(|flag| flag.key))),
            key: key.clone(),
        })?;
        let text = match node {
            Yaml::Sequence(items) if matches!(flag.kind, FlagKind::List) => {
                Some(items.iter().filter_map(scalar).collect::<Vec<_>>().join(","))
            }
            node => scalar(node),
        };
        let invalid_value = |expected| ConfigError::InvalidValue {
            flag: flag.name,
            value: text.clone().unwrap_or_else(|| "a list".to_owned()),
            source: Source::File,
            expected,
        };
        let value = match (&text, flag.kind) {
            (None, _) => return Err(invalid_value(ExpectedValue("a single value".to_owned()))),
            (Some(text), _) if text.contains(char::REPLACEMENT_CHARACTER) => {
                return Err(invalid_value(ExpectedValue("valid UTF-8".to_owned())));
            }
            // YAML 1.1 booleans, which etcd's parser accepts.
            (Some(text), FlagKind::Bool) if is_one_of(text, &["yes", "on", "y"]) => Ok(ParsedFlagValue::Bool(true)),
            (Some(text), FlagKind::Bool) if is_one_of(text, &["no", "off", "n"]) => Ok(ParsedFlagValue::Bool(false)),
            // etcd accepts only nanoseconds here. The flag syntax is unambiguous, so accept it too.
            (Some(text), FlagKind::Duration) => match text.parse() {
                Ok(nanoseconds) => Ok(ParsedFlagValue::Duration(nanoseconds)),
                Err(_) => ParsedFlagValue::parse(flag.kind, text),
            },
            // An empty value keeps etcd's default.
            (Some(text), FlagKind::Urls | FlagKind::List | FlagKind::OneOf(_)) if text.is_empty() => return Ok(()),
            (Some(text), kind) => ParsedFlagValue::parse(kind, text),
        };
        self.values.insert(flag.name, (value.map_err(invalid_value)?, Source::File));
        Ok(())
    }
}

fn is_one_of(text: &str, words: &[&str]) -> bool {
    words.iter().any(|word| word.eq_ignore_ascii_case(text))
}

fn find(key: &str) -> Option<&'static Flag> {
    flags::all().find(|flag| flag.key.is_some_and(|known| known.eq_ignore_ascii_case(key)))
}

fn is_section(key: &str) -> bool {
    flags::all().any(|flag| flag.key.is_some_and(|known| known.strip_prefix(key).is_some_and(|rest| rest.starts_with('.'))))
}

fn scalar(node: &Yaml<'_>) -> Option<String> {
    match node {
        Yaml::Value(Scalar::Boolean(value)) => Some(value.to_string()),
        Yaml::Value(Scalar::Integer(value)) => Some(value.to_string()),
        Yaml::Value(Scalar::FloatingPoint(value)) => Some(value.to_string()),
        Yaml::Value(Scalar::String(value)) => Some(value.to_string()),
        Yaml::Value(Scalar::Null) => Some(String::new()),
        Yaml::Tagged(_, inner) => scalar(inner),
        _ => None,
    }
}
