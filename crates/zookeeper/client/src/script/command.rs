//! The commands of zkCli.sh and their arguments.

use super::Failure;
use std::collections::BTreeMap;

/// The syntax of a supported command.
struct CommandSyntax {
    name: &'static str,
    /// Options, which may appear in any position. A trailing colon marks one that takes a value.
    options: &'static [&'static str],
    /// Minimum and maximum number of positional arguments.
    words: (usize, usize),
    usage: &'static str,
}

const fn known(
    name: &'static str,
    options: &'static [&'static str],
    words: (usize, usize),
    usage: &'static str,
) -> CommandSyntax {
    CommandSyntax { name, options, words, usage }
}

const KNOWN: [CommandSyntax; 29] = [
    known(
        "addWatch",
        &["m:"],
        (1, 1),
        "addWatch [-m mode] path # optional mode is one of [PERSISTENT, PERSISTENT_RECURSIVE] - default is PERSISTENT_RECURSIVE",
    ),
    known("addauth", &[], (1, 2), "addauth scheme auth"),
    known("close", &[], (0, 0), "close "),
    known("config", &["c", "w", "s"], (0, 0), "config [-c] [-w] [-s]"),
    known("connect", &[], (0, 1), "connect host:port"),
    known("create", &["s", "e", "c", "t:"], (1, 3), "create [-s] [-e] [-c] [-t ttl] path [data] [acl]"),
    known("delete", &["v:"], (1, 1), "delete [-v version] path"),
    known("deleteall", &["b:"], (1, 1), "deleteall path [-b batch size]"),
    known("delquota", &["n", "b", "N", "B"], (1, 1), "delquota [-n|-b|-N|-B] path"),
    known("get", &["s", "w", "b", "x"], (1, 1), "get [-s] [-w] [-b] [-x] path"),
    known("getAcl", &["s"], (1, 1), "getAcl [-s] path"),
    known("getAllChildrenNumber", &[], (1, 1), "getAllChildrenNumber path"),
    known("getEphemerals", &[], (0, 1), "getEphemerals path"),
    known("history", &[], (0, 0), "history "),
    known("listquota", &[], (1, 1), "listquota path"),
    known("ls", &["s", "w", "R"], (1, 1), "ls [-s] [-w] [-R] path"),
    known("printwatches", &[], (0, 1), "printwatches on|off"),
    known("quit", &[], (0, 0), "quit "),
    known(
        "reconfig",
        &["s", "v:", "file:", "members:", "add:", "remove:"],
        (0, 0),
        "reconfig [-s] [-v version] [[-file path] | [-members serverID=host:port1:port2;port3[,...]*]] | [-add serverId=host:port1:port2;port3[,...]]* [-remove serverId[,...]*]",
    ),
    known("redo", &[], (1, 1), "redo cmdno"),
    known("removewatches", &["c", "d", "a", "p", "r", "l"], (1, 1), "removewatches path [-c|-d|-a] [-l]"),
    known("rmr", &[], (1, 1), "rmr path"),
    known("set", &["s", "v:", "b"], (2, 2), "set path data [-s] [-v version] [-b]"),
    known("setAcl", &["s", "v:", "R"], (2, 2), "setAcl [-s] [-v version] [-R] path acl"),
    known("setquota", &["n:", "b:", "N:", "B:"], (1, 1), "setquota -n|-b|-N|-B val path"),
    known("stat", &["w"], (1, 1), "stat [-w] path"),
    known("sync", &[], (1, 1), "sync path"),
    known("version", &[], (0, 0), "version "),
    known("whoami", &[], (0, 0), "whoami "),
];

/// Commands whose first argument is not validated as a path.
const WITHOUT_PATH: [&str; 5] = ["addauth", "connect", "listquota", "printwatches", "redo"];
/// Commands whose options are mutually exclusive.
const ONE_OPTION: [&str; 2] = ["delquota", "setquota"];

/// A parsed command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Command {
    pub(super) name: &'static str,
    pub(super) words: Vec<String>,
    options: BTreeMap<&'static str, String>,
}

impl Command {
    pub(super) fn parse(words: &[String]) -> Result<Command, Failure> {
        let [name, rest @ ..] = words else { return Err(Failure::new(usage())) };
        let Some(known) = KNOWN.iter().find(|known| known.name == name) else {
            return Err(Failure { sentence: format!("{}Command not found: Command not found {name}", usage()), code: 127 });
        };
        let mut command = Command { name: known.name, words: Vec::new(), options: BTreeMap::new() };
        let mut rest = rest.iter();
        while let Some(word) = rest.next() {
            let Some(names) = options_in(word, known) else {
                command.words.push(word.clone());
                continue;
            };
            for name in names? {
                let value = match name.strip_suffix(':') {
                    Some(_) => rest.next().cloned().ok_or_else(|| Failure::new(known.usage))?,
                    None => String::new(),
                };
                command.options.insert(name.trim_end_matches(':'), value);
            }
        }
        if command.words.len() < known.words.0 || command.words.len() > known.words.1 {
            return Err(Failure::new(known.usage));
        }
        if ONE_OPTION.contains(&known.name) && command.options.len() > 1 {
            return Err(Failure::new(format!("only one of -n, -b, -N and -B can be given; expected {}", known.usage)));
        }
        match command.words.first() {
            _ if WITHOUT_PATH.contains(&command.name) => Ok(command),
            Some(path) if !path.starts_with('/') => Err(Failure::new("Path must start with / character")),
            Some(path) if path.len() > 1 && path.ends_with('/') => Err(Failure::new("Path must not end with / character")),
            _ => Ok(command),
        }
    }

    /// Whether the command closes the session.
    pub(super) fn is_end(&self) -> bool {
        matches!(self.name, "quit" | "close")
    }

    pub(super) fn path(&self) -> &str {
        self.words.first().map_or("/", String::as_str)
    }

    pub(super) fn has(&self, option: &str) -> bool {
        self.options.contains_key(option)
    }

    pub(super) fn value(&self, option: &str) -> Option<&str> {
        self.options.get(option).map(String::as_str)
    }

    /// Parses an option's value as a number. Returns `default` if the option is absent.
    pub(super) fn number<T: std::str::FromStr>(&self, option: &str, otherwise: T) -> Result<T, Failure> {
        match self.value(option) {
            None => Ok(otherwise),
            Some(text) => text.parse().map_err(|_| Failure::new(format!("invalid value for -{option}: {text} is not an integer"))),
        }
    }

    pub(super) fn usage(&self) -> &'static str {
        KNOWN.iter().find(|known| known.name == self.name).map_or("", |known| known.usage)
    }
}

/// Parses `word` as one option name or several combined letters. Returns `None` for a positional argument.
fn options_in(word: &str, known: &CommandSyntax) -> Option<Result<Vec<&'static str>, Failure>> {
    let name = word.strip_prefix('-').filter(|name| !name.is_empty() && !name.starts_with(|c: char| c.is_ascii_digit()))?;
    let find = |name: &str| known.options.iter().copied().find(|option| option.trim_end_matches(':') == name);
    if let Some(option) = find(name) {
        return Some(Ok(vec![option]));
    }
    let letters: Option<Vec<&'static str>> = name.chars().map(|letter| find(letter.encode_utf8(&mut [0; 4]))).collect();
    Some(letters.ok_or_else(|| Failure::new(format!("Unrecognized option: {word}; expected {}", known.usage))))
}

/// Returns the usage text of all commands.
pub(super) fn usage() -> String {
    let lines: String = KNOWN.iter().map(|known| format!("\t{}\n", known.usage)).collect();
    format!("ZooKeeper -server host:port cmd args\n{lines}")
}

/// Splits a line at whitespace. A word that starts with a single or double quote extends to the matching quote. Elsewhere quotes
/// are literal, as in `{"a":1}` (Java: `ZooKeeperMain.MyCommandOptions`).
pub(crate) fn words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut rest = line.trim_start();
    while let Some(first) = rest.chars().next() {
        let is_mark = matches!(first, '"' | '\'');
        let (word, after) = match rest[first.len_utf8()..].split_once(first) {
            Some((quoted, after)) if is_mark => (Some(quoted), after),
            // Skip an unmatched quote.
            _ if is_mark => (None, &rest[1..]),
            _ => {
                let (word, after) = rest.split_at(rest.find(char::is_whitespace).unwrap_or(rest.len()));
                (Some(word), after)
            }
        };
        words.extend(word.map(str::to_owned));
        rest = after.trim_start();
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Command, Failure> {
        Command::parse(&words(line))
    }

    #[test]
    fn marks_within_a_word_are_data() {
        assert_eq!(
            words(r#"set /a {"a":1} "two words" '' it's "open"#),
            ["set", "/a", r#"{"a":1}"#, "two words", "", "it's", "open"]
        );
    }

    #[test]
    fn options_stand_anywhere() {
        let command = parse("set /a 'two words' -s -v 3").expect("valid command");
        assert_eq!((command.path(), command.words[1].as_str()), ("/a", "two words"));
        assert_eq!((command.has("s"), command.number("v", -1)), (true, Ok(3)));
        let command = parse("reconfig -remove 1,2 -sv 1f").expect("valid command");
        assert_eq!((command.has("s"), command.value("v"), command.value("remove")), (true, Some("1f"), Some("1,2")));
        // A negative number is not an option.
        assert_eq!(parse("set /a -1").expect("valid command").words[1], "-1");
    }

    #[test]
    fn what_is_wrong_is_told_with_javas_exit_codes() {
        for (line, code, told) in [
            ("ls", 1, "ls [-s] [-w] [-R] path"),
            ("ls a", 1, "Path must start with / character"),
            ("ls /a/", 1, "Path must not end with / character"),
            ("ls -x /", 1, "Unrecognized option: -x"),
            ("lss /", 127, "Command not found lss"),
            ("setquota -n 1 -b 2 /a", 1, "only one of"),
        ] {
            let failure = parse(line).expect_err(line);
            assert!(failure.code == code && failure.sentence.contains(told), "{line}: {failure:?}");
        }
    }
}
