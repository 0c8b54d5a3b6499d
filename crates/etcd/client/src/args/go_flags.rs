//! Translates the command-line syntax of Go's cobra into clap's.
//!
//! Cobra accepts flags before the command name, `--switch=false`, repeated flags (the last one
//! wins), values that start with a hyphen, and unique prefixes of command names.
//!
//! Existing etcdctl scripts rely on these forms, and clap cannot be configured to accept all of
//! them.

use super::words::split_once;
use crate::error::{Error, Result};
use anyhow::anyhow;
use clap::{Arg, Command, FromArgMatches, Parser};
use cli::nearest::nearest;
use std::any::TypeId;
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::iter::once;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

/// Parses a request from standard input.
pub(crate) fn parse_line<T: Parser>(words: &[OsString]) -> anyhow::Result<T> {
    let root = T::command().name("etcdctl").no_binary_name(true).disable_help_flag(true);
    CommandLine::split(&root, words)?.parse(&root).map_err(|error| anyhow!(summary(&error)))
}

/// Returns a parse error on one line, without the usage.
pub(crate) fn summary(error: &clap::Error) -> String {
    let text = error.to_string();
    text.trim_start_matches("error: ")
        .lines()
        .take_while(|line| !line.is_empty())
        .map(str::trim)
        .collect::<Vec<_>>()
        .join(" ")
}

pub(crate) struct CommandLine<'a> {
    /// The innermost command that was named.
    pub(crate) command: &'a Command,
    pub(crate) path: Vec<&'a str>,
    /// The flags that are set, by long name. A plain switch has no value.
    pub(crate) flags: BTreeMap<&'a str, Option<OsString>>,
    /// The last value of each flag as it was given, even if it is empty or false.
    pub(crate) given: BTreeMap<&'a str, OsString>,
    pub(crate) positionals: Vec<OsString>,
    /// The number of positional arguments before `--`.
    separator: Option<usize>,
    pub(crate) wants_help: bool,
}

impl<'a> CommandLine<'a> {
    /// Splits `words`. The flags of `root` are global.
    pub(crate) fn split(root: &'a Command, words: &[OsString]) -> Result<Self> {
        let (path, flags, given, positionals) = Default::default();
        let mut line = CommandLine {
            command: root,
            path,
            flags,
            given,
            positionals,
            separator: None,
            wants_help: false,
        };
        let mut values = Vec::new();
        let mut words = words.iter().map(|word| word.as_bytes());
        while let Some(word) = words.next() {
            let owned = |word| OsStr::from_bytes(word).to_owned();
            match word {
                b"--" => {
                    line.separator = Some(line.positionals.len());
                    line.positionals.extend(words.by_ref().map(owned));
                }
                b"--help" | b"-h" => line.wants_help = true,
                [b'-', _, ..] => {
                    for (flag, value) in split_flags(root, line.command, word)? {
                        let missing =
                            || Error::failed(format!("flag needs an argument: --{}", long(flag)));
                        values.push((
                            long(flag),
                            owned(value.or_else(|| words.next()).ok_or_else(missing)?),
                        ));
                    }
                }
                // Cobra does not take an empty word, such as an unset variable in quotes, for a
                // command.
                _ if word.is_empty() || !line.command.has_subcommands() => {
                    line.positionals.push(owned(word))
                }
                b"help" => line.wants_help = true,
                _ => line.descend(root, &String::from_utf8_lossy(word))?,
            }
        }
        if line.command.has_subcommands() && !line.positionals.is_empty() {
            return Err(Error::failed(format!(
                "expected a command before {:?}; see --help",
                line.positionals[0]
            )));
        }
        line.wants_help |= line.command.has_subcommands();
        if !line.wants_help {
            // A flag may precede its command, so look it up again now that the command is known.
            for (name, value) in values {
                line.set(find_flag(root, line.command, &format!("--{name}"))?, value)?;
            }
            if line.takes_command() && line.separator == Some(line.positionals.len()) {
                return Err(Error::usage(
                    "bad number of arguments (found separator --, but no commands)",
                ));
            }
        }
        Ok(line)
    }

    pub(crate) fn parse<T: FromArgMatches>(&self, root: &Command) -> Result<T, clap::Error> {
        let mut words: Vec<OsString> = self.path.iter().map(OsString::from).collect();
        words.extend(self.wants_help.then(|| "--help".into()));
        words.extend(self.flags.iter().map(|(name, value)| match value {
            Some(value) => OsString::from_iter([format!("--{name}=").as_ref(), value.as_os_str()]),
            None => format!("--{name}").into(),
        }));
        let separator =
            if self.takes_command() { self.separator.unwrap_or(self.positionals.len()) } else { 0 };
        let (before, after) = self.positionals.split_at(separator);
        T::from_arg_matches(
            &root
                .clone()
                .try_get_matches_from([&words[..], before, &["--".into()], after].concat())?,
        )
    }

    /// Whether `--` introduces a command to run, instead of only ending the flags.
    fn takes_command(&self) -> bool {
        self.command.get_positionals().any(Arg::is_last_set)
    }

    fn descend(&mut self, root: &Command, word: &str) -> Result {
        let names =
            |command: &'a Command| once(command.get_name()).chain(command.get_all_aliases());
        let parent = self.command;
        let matching: Vec<_> = parent
            .get_subcommands()
            .filter(|child| names(child).any(|name| name.starts_with(word)))
            .collect();
        self.command = match (parent.find_subcommand(word), &matching[..]) {
            (Some(child), _) | (None, &[child]) => child,
            _ => {
                let hint = nearest(word, parent.get_subcommands().flat_map(names));
                let hint = hint.map_or_else(
                    || "see --help".to_owned(),
                    |name| format!("did you mean {name}?"),
                );
                let path = [&[root.get_name()], &self.path[..]].concat().join(" ");
                return Err(Error::failed(format!(
                    "unknown command {word:?} for {path:?}; {hint}"
                )));
            }
        };
        self.path.push(self.command.get_name());
        Ok(())
    }

    pub(crate) fn set(&mut self, flag: &'a Arg, value: OsString) -> Result {
        let name = long(flag);
        self.given.insert(name, value.clone());
        let value_type = flag.get_value_parser().type_id();
        let is_integer = name != "lease"
            && (value_type == TypeId::of::<i64>() || value_type == TypeId::of::<usize>());
        let value = match (name, value.to_string_lossy().as_ref(), self.flags.get(name)) {
            ("cert" | "key" | "cacert", "", _) => {
                return Err(Error::usage(format!("empty string is passed to --{name} option")));
            }
            ("endpoints", _, Some(Some(earlier))) => {
                [earlier.as_os_str(), &value].join(OsStr::new(","))
            }
            (_, "", _) if is_integer || value_type == TypeId::of::<Duration>() => {
                return Err(Error::failed(format!(
                    "invalid argument \"\" for \"--{name}\" flag: give a value, or omit the flag"
                )));
            }
            (_, text, _) if is_integer => {
                integer(text).map_or_else(|| value.clone(), |number| number.to_string().into())
            }
            _ if !is_bool(flag) => value.clone(),
            (_, "1" | "t" | "T" | "true" | "TRUE" | "True", _) => "true".into(),
            (_, "0" | "f" | "F" | "false" | "FALSE" | "False", _) => "false".into(),
            _ => {
                return Err(Error::failed(format!(
                    "invalid argument {value:?} for \"--{name}\" flag: expected true or false"
                )));
            }
        };
        let takes_value = flag.get_action().takes_values();
        // Go does not distinguish an empty string from an absent one.
        let is_unset = if takes_value {
            value.is_empty() && flag.get_default_values().is_empty()
        } else {
            value == "false"
        };
        if is_unset {
            self.flags.remove(name);
        } else {
            self.flags.insert(name, takes_value.then_some(value));
        }
        Ok(())
    }
}

/// Parses an integer literal of Go, such as `1_000` or `0x10`.
fn integer(text: &str) -> Option<i64> {
    let text = text.to_lowercase().replace('_', "");
    let mut prefixes = [("0x", 16), ("0b", 2), ("0o", 8), ("0", 8), ("", 10)].into_iter();
    prefixes.find_map(|(prefix, radix)| i64::from_str_radix(text.strip_prefix(prefix)?, radix).ok())
}

/// A flag and its value. `None` means that the value is the next word.
type FlagAndValue<'a, 'w> = (&'a Arg, Option<&'w [u8]>);

/// Splits `--name[=value]`, or `-abc[[=]value]` where all but the last letter are switches.
fn split_flags<'a, 'w>(
    root: &'a Command,
    command: &'a Command,
    word: &'w [u8],
) -> Result<Vec<FlagAndValue<'a, 'w>>> {
    const TRUE: &[u8] = b"true";
    if word.starts_with(b"--") {
        let (name, value) =
            split_once(word, b'=').map_or((word, None), |(name, value)| (name, Some(value)));
        let flag = find_flag(root, command, &String::from_utf8_lossy(name))?;
        return Ok(vec![(flag, value.or(is_bool(flag).then_some(TRUE)))]);
    }
    let mut flags = Vec::new();
    let mut rest = &word[1..];
    while !rest.is_empty() {
        let flag = find_flag(root, command, &format!("-{}", String::from_utf8_lossy(rest)))?;
        let value;
        (value, rest) = match &rest[1..] {
            [b'=', value @ ..] => (Some(value), &[][..]),
            letters if is_bool(flag) => (Some(TRUE), letters),
            value => ((!value.is_empty()).then_some(value), &[][..]),
        };
        flags.push((flag, value));
    }
    Ok(flags)
}

/// Finds a global flag, or a flag of `command` or its descendants. Hidden flags count as unknown,
/// unless they are global.
fn find_flag<'a>(root: &'a Command, command: &'a Command, name: &str) -> Result<&'a Arg> {
    let descendants =
        || command.get_subcommands().flat_map(|child| once(child).chain(child.get_subcommands()));
    let commands = || [root, command].into_iter().chain(descendants());
    let flags = || {
        commands()
            .flat_map(Command::get_arguments)
            .filter(|arg| !arg.is_positional() && (arg.is_global_set() || !arg.is_hide_set()))
    };
    let Some(name) = name.strip_prefix("--") else {
        let letter = name.chars().nth(1).unwrap_or_default();
        let flag = flags().find(|flag| flag.get_short() == Some(letter));
        return flag
            .ok_or_else(|| Error::failed(format!("unknown shorthand flag: {letter:?} in {name}")));
    };
    flags().find(|flag| long(flag) == name).ok_or_else(|| {
        let hint = nearest(name, flags().map(long)).map(|name| format!("; did you mean --{name}?"));
        Error::failed(format!("unknown flag: --{name}{}", hint.unwrap_or_default()))
    })
}

fn long(flag: &Arg) -> &str {
    flag.get_long().expect("every flag has a long name")
}

pub(crate) fn is_bool(flag: &Arg) -> bool {
    !flag.get_action().takes_values() || flag.is_require_equals_set()
}
