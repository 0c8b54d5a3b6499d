//! Parses the command line as etcdctl does: flags anywhere, `--flag value` and `--flag=value`, commands by any unique prefix.

use super::commands::{COMMANDS, CommandDefinition, CommandKind, Flag, FlagKind, GLOBAL};
use super::fault::Fault;
use cli::nearest::nearest;
use jiff::SignedDuration;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The parsed command line.
#[derive(Debug)]
pub(super) enum ParsedCommandLine {
    /// A request for help text.
    Help(String),
    Command(ParsedCommand),
}

/// A command with its positional arguments and flags.
#[derive(Debug)]
pub(super) struct ParsedCommand {
    pub(super) verb: CommandKind,
    pub(super) words: Vec<String>,
    /// Those that were given, by flag or variable.
    flags: BTreeMap<&'static str, String>,
    command: &'static [Flag],
}

impl ParsedCommand {
    /// A flag's value, or its default.
    pub(super) fn text(&self, name: &str) -> &str {
        let default = || flag(self.command, name).unwrap_or_else(|| panic!("this command has no --{name}")).default;
        self.flags.get(name).map_or_else(default, String::as_str)
    }

    pub(super) fn is(&self, name: &str) -> bool {
        truth(self.text(name)).expect("it was checked")
    }

    pub(super) fn number(&self, name: &str) -> i64 {
        self.text(name).parse().expect("it was checked")
    }

    pub(super) fn span(&self, name: &str) -> Duration {
        span(self.text(name)).expect("it was checked")
    }

    /// Whether it was given, and not empty.
    pub(super) fn has(&self, name: &str) -> bool {
        self.flags.get(name).is_some_and(|value| !value.is_empty())
    }
}

/// A command's flag, or one that all have.
fn flag(command: &'static [Flag], name: &str) -> Option<&'static Flag> {
    command.iter().chain(GLOBAL).find(|flag| flag.name == name)
}

/// Reads the words after the program's name. `variable` gives variables that are set and not empty.
pub(super) fn read(arguments: &[String], variable: impl Fn(&str) -> Option<String>) -> Result<ParsedCommandLine, Fault> {
    let mut words = Vec::new();
    let mut typed: Vec<(&Flag, String)> = Vec::new();
    let mut path: Vec<&'static str> = Vec::new();
    let mut helps = false;
    let mut rest = arguments.iter();
    while let Some(word) = rest.next() {
        if word == "--" {
            words.extend(rest.by_ref().cloned());
        } else if let Some(long) = word.strip_prefix("--") {
            let (name, value) = long.split_once('=').map_or((long, None), |(name, value)| (name, Some(value.to_owned())));
            if name == "help" {
                helps = true;
                continue;
            }
            let known = named(&path, |flag| flag.name == name);
            let flag = known.ok_or_else(|| Fault::new(format!("unknown flag: --{name}{}", meant(&path, name))))?;
            typed.push((flag, given_value(flag, value, &mut rest)?));
        } else if let Some(letter) = word.strip_prefix('-').and_then(|short| short.chars().next()) {
            if letter == 'h' {
                helps = true;
                continue;
            }
            let known = named(&path, |flag| flag.letter == Some(letter));
            let flag = known.ok_or_else(|| Fault::new(format!("unknown shorthand flag: {letter:?} in {word}")))?;
            let value = Some(word[1 + letter.len_utf8()..].trim_start_matches('=').to_owned()).filter(|value| !value.is_empty());
            typed.push((flag, given_value(flag, value, &mut rest)?));
        } else if is_whole(&path) {
            words.push(word.clone());
        } else {
            path.push(next_word(&path, word)?);
        }
    }
    let found = COMMANDS.iter().find(|command| command.words.split(' ').eq(path.iter().copied()));
    let Some(command) = found.filter(|_| !helps) else { return Ok(ParsedCommandLine::Help(help(&path))) };
    let mut flags = BTreeMap::new();
    for known in GLOBAL {
        let name = format!("ETCDCTL_{}", known.name.to_uppercase().replace('-', "_"));
        if let Some(value) = variable(&name) {
            check(known, &value).map_err(|wanted| Fault::new(format!("{name}={value} should be {wanted}")))?;
            flags.insert(known.name, value);
        }
    }
    for (flag, value) in typed {
        if !command.flags.iter().chain(GLOBAL).any(|known| known.name == flag.name) {
            return Err(Fault::new(format!("unknown flag: --{}; {} does not take it", flag.name, command.words)));
        }
        check(flag, &value).map_err(|wanted| {
            Fault::new(format!("invalid argument {value:?} for \"--{}\" flag: it should be {wanted}", flag.name))
        })?;
        flags.insert(flag.name, value);
    }
    if variable("ETCDCTL_API").is_some_and(|api| api != "3") {
        return Err(Fault::new("ETCDCTL_API should be 3: the API of version 2 is not served"));
    }
    let verb = match command.verb {
        CommandKind::KeepAlive if flags.get("once").is_some_and(|once| truth(once) == Some(true)) => CommandKind::KeepAliveOnce,
        verb => verb,
    };
    Ok(ParsedCommandLine::Command(ParsedCommand { verb, words, flags, command: command.flags }))
}

/// The flag that is meant, as far as it is known yet which command this is.
fn named(path: &[&str], is_meant: impl Fn(&Flag) -> bool) -> Option<&'static Flag> {
    let possible = COMMANDS.iter().filter(|command| command.words.split(' ').zip(path).all(|(one, other)| one == *other));
    GLOBAL.iter().chain(possible.flat_map(|command| command.flags)).find(|flag| is_meant(flag))
}

fn meant(path: &[&str], name: &str) -> String {
    let possible = COMMANDS.iter().filter(|command| command.words.split(' ').zip(path).all(|(one, other)| one == *other));
    let names = GLOBAL.iter().chain(possible.flat_map(|command| command.flags)).map(|flag| flag.name);
    nearest(name, names).map_or_else(String::new, |name| format!("; is it meant to be --{name}?"))
}

fn given_value<'a>(flag: &Flag, value: Option<String>, rest: &mut impl Iterator<Item = &'a String>) -> Result<String, Fault> {
    match value {
        Some(value) => Ok(value),
        None if flag.kind == FlagKind::Bool => Ok("true".to_owned()),
        None => rest.next().cloned().ok_or_else(|| Fault::new(format!("flag needs an argument: --{}", flag.name))),
    }
}

/// Whether these words are a command, so that what follows are its arguments.
fn is_whole(path: &[&str]) -> bool {
    COMMANDS.iter().any(|command| command.words.split(' ').eq(path.iter().copied()))
}

/// The next word of a command: itself, or a beginning that no other has.
fn next_word(path: &[&'static str], word: &str) -> Result<&'static str, Fault> {
    let possible = next_words(path);
    if let Some(exact) = possible.get(word) {
        return Ok(exact);
    }
    let begun: Vec<&&str> = possible.iter().filter(|known| known.starts_with(word)).collect();
    match &begun[..] {
        [one] => Ok(one),
        _ => {
            let meant =
                nearest(word, possible.iter().copied()).map_or_else(String::new, |name| format!("; is it meant to be {name}?"));
            let known: Vec<&str> = possible.into_iter().collect();
            let hint = if meant.is_empty() { format!("; there are {}", known.join(", ")) } else { meant };
            Err(Fault::new(format!("unknown command {word:?} for \"{}\"{hint}", [&["etcdctl"], path].concat().join(" "))))
        }
    }
}

fn next_words(path: &[&str]) -> BTreeSet<&'static str> {
    let words = COMMANDS.iter().map(|command| command.words.split(' ').collect::<Vec<_>>());
    words.filter(|words| words.starts_with(path)).filter_map(|words| words.get(path.len()).copied()).collect()
}

/// What a value should have been.
fn check(flag: &Flag, value: &str) -> Result<(), &'static str> {
    let wanted = match flag.kind {
        FlagKind::Text => return Ok(()),
        FlagKind::Bool => truth(value).is_none().then_some("true or false"),
        FlagKind::Number => value.parse::<i64>().is_err().then_some("a whole number"),
        FlagKind::Span => span(value).is_none().then_some("a span of time such as 500ms, 5s or 1m30s"),
    };
    wanted.map_or(Ok(()), Err)
}

/// What Go's `strconv.ParseBool` takes.
fn truth(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

fn span(text: &str) -> Option<Duration> {
    if text == "0" {
        return Some(Duration::ZERO);
    }
    text.parse::<SignedDuration>().ok().and_then(|span| Duration::try_from(span).ok())
}

/// What there is below these words.
fn help(path: &[&str]) -> String {
    let below: Vec<&CommandDefinition> =
        COMMANDS.iter().filter(|command| command.words.split(' ').collect::<Vec<_>>().starts_with(path)).collect();
    let mut text = format!("etcdctl of quorate {}\n", cli::version::version());
    match &below[..] {
        [one] if one.words.split(' ').count() == path.len() => {
            text += &format!("\nUSAGE:\n  etcdctl {} {}\n\n{}\n", one.words, one.arguments, one.help);
            text += &list("OPTIONS", one.flags);
        }
        _ => {
            text += "\nCOMMANDS:\n";
            for command in below {
                text += &format!("  {:38} {}\n", format!("{} {}", command.words, command.arguments), command.help);
            }
        }
    }
    text + &list("GLOBAL OPTIONS, each also a variable (--endpoints is ETCDCTL_ENDPOINTS)", GLOBAL)
}

fn list(heading: &str, flags: &[Flag]) -> String {
    if flags.is_empty() {
        return String::new();
    }
    let line = |flag: &Flag| {
        let letter = flag.letter.map_or_else(|| "    ".to_owned(), |letter| format!("-{letter}, "));
        format!("  {letter}{:32} {}\n", format!("--{}={}", flag.name, flag.default), flag.help)
    };
    format!("\n{heading}:\n{}", flags.iter().map(line).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(line: &str) -> Result<ParsedCommand, String> {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let variable = |name: &str| (name == "ETCDCTL_ENDPOINTS").then(|| "a:1".to_owned());
        match read(&words, variable) {
            Ok(ParsedCommandLine::Command(given)) => Ok(given),
            Ok(ParsedCommandLine::Help(text)) => Err(text),
            Err(fault) => Err(fault.to_string()),
        }
    }

    #[test]
    fn flags_stand_anywhere_and_in_any_form() {
        let one = given("--limit 3 -w=json get a --prefix b --rev=2 -- --order").expect("it is well formed");
        assert_eq!((one.verb, &one.words[..]), (CommandKind::Get, &["a", "b", "--order"].map(str::to_owned)[..]));
        assert_eq!((one.number("limit"), one.number("rev"), one.text("write-out")), (3, 2, "json"));
        assert!(one.is("prefix") && !one.is("from-key"));
        assert_eq!(one.text("endpoints"), "a:1");
        assert_eq!(given("get a --endpoints b:1 -wfields").expect("it is well formed").text("endpoints"), "b:1");
        assert_eq!(given("lease keep-alive 1 --once").expect("it is well formed").verb, CommandKind::KeepAliveOnce);
    }

    #[test]
    fn a_beginning_is_enough_for_a_command() {
        assert_eq!(given("end healt").expect("no other begins so").verb, CommandKind::Health);
        assert!(given("me").is_err_and(|help| help.contains("member list")));
        assert!(given("endpoint").is_err_and(|help| help.contains("endpoint health") && !help.contains("member list")));
    }

    #[test]
    fn what_is_wrong_is_told_with_what_would_be_right() {
        for (line, told) in [
            ("gte a", "unknown command \"gte\" for \"etcdctl\"; is it meant to be get?"),
            ("member lsit", "for \"etcdctl member\"; is it meant to be list?"),
            ("get a --prefx", "unknown flag: --prefx; is it meant to be --prefix?"),
            ("put a b --prefix", "unknown flag: --prefix"),
            ("get a --limit=x", "invalid argument \"x\" for \"--limit\" flag: it should be a whole number"),
            ("get a --limit", "flag needs an argument: --limit"),
            ("get a --command-timeout=5", "it should be a span of time"),
        ] {
            let why = given(line).expect_err(line);
            assert!(why.contains(told), "{line}: {why}");
        }
    }

    #[test]
    fn the_same_flag_looks_the_same_in_all_commands() {
        // Which command it is may be known only later.
        let flags: Vec<&Flag> = COMMANDS.iter().flat_map(|command| command.flags).chain(GLOBAL).collect();
        for one in &flags {
            assert!(flags.iter().all(|other| one.name != other.name || one.kind == other.kind), "--{}", one.name);
        }
    }
}
