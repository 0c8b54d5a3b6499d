//! Translates the command-line syntax of Go's cobra into clap's.
//!
//! Cobra accepts flags before the command name, `--switch=false`, repeated flags (the last one wins), values that start with a
//! hyphen, and unique prefixes of command names.

use crate::error::{Error, Result};
use clap::{Arg, Command};
use cli::nearest::nearest;
use std::collections::BTreeMap;
use std::iter::once;

pub(super) struct CommandLine<'a> {
    /// The innermost command that was named.
    pub(super) command: &'a Command,
    pub(super) path: Vec<&'a str>,
    /// The flags that are set, by long name. A plain switch has no value.
    pub(super) flags: BTreeMap<&'a str, Option<String>>,
    pub(super) positionals: Vec<String>,
    pub(super) wants_help: bool,
}

impl<'a> CommandLine<'a> {
    /// Splits `words`. The flags of `root` are global, and `fallback` supplies their values from the environment.
    pub(super) fn split(root: &'a Command, words: &[String], fallback: impl Fn(&str) -> Option<String>) -> Result<Self> {
        let mut line =
            CommandLine { command: root, path: Vec::new(), flags: BTreeMap::new(), positionals: Vec::new(), wants_help: false };
        let mut values: Vec<_> = root.get_arguments().filter_map(|flag| Some((long(flag), fallback(long(flag))?))).collect();
        let mut words = words.iter();
        while let Some(word) = words.next() {
            if word == "--" {
                line.positionals.extend(words.by_ref().cloned());
            } else if let Some((name, value)) = split_flag(word) {
                if matches!(name, "--help" | "-h") {
                    line.wants_help = true;
                    continue;
                }
                let flag = find_flag(root, line.command, name)?;
                let value = value.or_else(|| if is_bool(flag) { Some("true") } else { words.next().map(String::as_str) });
                let value = value.ok_or_else(|| Error::failed(format!("flag needs an argument: {name}")))?;
                values.push((long(flag), value.to_owned()));
            } else if line.command.has_subcommands() {
                line.descend(root, word)?;
            } else {
                line.positionals.push(word.clone());
            }
        }
        line.wants_help |= line.command.has_subcommands();
        if !line.wants_help {
            // A flag may precede its command, so look it up again now that the command is known.
            for (name, value) in values {
                line.set(find_flag(root, line.command, &format!("--{name}"))?, value)?;
            }
        }
        Ok(line)
    }

    /// Returns the equivalent arguments for clap, without the program name.
    pub(super) fn to_clap(&self) -> Vec<String> {
        let path = self.path.iter().map(|name| (*name).to_owned());
        if self.wants_help {
            return path.chain(["--help".to_owned()]).collect();
        }
        let flags = self.flags.iter().map(|(name, value)| match value {
            Some(value) => format!("--{name}={value}"),
            None => format!("--{name}"),
        });
        path.chain(flags).chain(["--".to_owned()]).chain(self.positionals.clone()).collect()
    }

    fn descend(&mut self, root: &Command, word: &str) -> Result {
        let names = |command: &'a Command| once(command.get_name()).chain(command.get_all_aliases());
        let parent = self.command;
        let matching: Vec<_> = parent.get_subcommands().filter(|child| names(child).any(|name| name.starts_with(word))).collect();
        self.command = match (parent.find_subcommand(word), &matching[..]) {
            (Some(child), _) | (None, &[child]) => child,
            _ => {
                let hint = nearest(word, parent.get_subcommands().flat_map(names));
                let hint = hint.map_or_else(|| "see --help".to_owned(), |name| format!("did you mean {name}?"));
                let path = [&[root.get_name()], &self.path[..]].concat().join(" ");
                return Err(Error::failed(format!("unknown command {word:?} for {path:?}; {hint}")));
            }
        };
        self.path.push(self.command.get_name());
        Ok(())
    }

    fn set(&mut self, flag: &'a Arg, value: String) -> Result {
        let name = long(flag);
        let value = match value.as_str() {
            _ if !is_bool(flag) => value,
            "1" | "t" | "T" | "true" | "TRUE" | "True" => true.to_string(),
            "0" | "f" | "F" | "false" | "FALSE" | "False" => false.to_string(),
            _ => return Err(Error::failed(format!("invalid value '{value}' for '--{name}': expected true or false"))),
        };
        let takes_value = flag.get_action().takes_values();
        // Go does not distinguish an empty string from an absent one.
        let is_unset = if takes_value { value.is_empty() && flag.get_default_values().is_empty() } else { value == "false" };
        if is_unset {
            self.flags.remove(name);
        } else {
            self.flags.insert(name, takes_value.then_some(value));
        }
        Ok(())
    }
}

/// Splits `--name[=value]` or `-n[[=]value]`. The name keeps its hyphens.
fn split_flag(word: &str) -> Option<(&str, Option<&str>)> {
    let first = word.strip_prefix('-')?.chars().next()?;
    if first == '-' {
        return Some(word.split_once('=').map_or((word, None), |(name, value)| (name, Some(value))));
    }
    let (name, value) = word.split_at(1 + first.len_utf8());
    Some((name, Some(value.trim_start_matches('=')).filter(|value| !value.is_empty())))
}

/// Finds a global flag, or a flag of `command` or its descendants. Hidden flags count as unknown.
fn find_flag<'a>(root: &'a Command, command: &'a Command, name: &str) -> Result<&'a Arg> {
    let descendants = || command.get_subcommands().flat_map(|child| once(child).chain(child.get_subcommands()));
    let commands = || [root, command].into_iter().chain(descendants());
    let flags = || commands().flat_map(Command::get_arguments).filter(|arg| !arg.is_positional() && !arg.is_hide_set());
    let Some(name) = name.strip_prefix("--") else {
        let flag = flags().find(|flag| flag.get_short() == name.chars().nth(1));
        return flag.ok_or_else(|| Error::failed(format!("unknown shorthand flag: {name}")));
    };
    flags().find(|flag| long(flag) == name).ok_or_else(|| {
        let hint = nearest(name, flags().map(long)).map(|name| format!("; did you mean --{name}?"));
        Error::failed(format!("unknown flag: --{name}{}", hint.unwrap_or_default()))
    })
}

fn long(flag: &Arg) -> &str {
    flag.get_long().expect("every flag has a long name")
}

pub(super) fn is_bool(flag: &Arg) -> bool {
    !flag.get_action().takes_values() || flag.is_require_equals_set()
}
