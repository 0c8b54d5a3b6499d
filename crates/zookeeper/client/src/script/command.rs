//! The commands of zkCli.sh and their arguments.

use super::Failure;
use std::collections::BTreeMap;

/// The syntax of a supported command.
struct CommandSyntax {
    name: &'static str,
    /// Options, which may appear in any position. A trailing colon marks one that takes a value.
    options: &'static [&'static str],
    /// Minimum and maximum number of positional arguments.
    arity: (usize, usize),
    usage: &'static str,
}

const fn syntax(
    name: &'static str,
    options: &'static [&'static str],
    arity: (usize, usize),
    usage: &'static str,
) -> CommandSyntax {
    CommandSyntax { name, options, arity, usage }
}

const COMMANDS: [CommandSyntax; 30] = [
    syntax(
        "addWatch",
        &["m:"],
        (1, 1),
        "addWatch [-m mode] path # optional mode is one of [PERSISTENT, PERSISTENT_RECURSIVE] - \
         default is PERSISTENT_RECURSIVE",
    ),
    syntax("addauth", &[], (1, 2), "addauth scheme auth"),
    syntax("close", &[], (0, 0), "close "),
    syntax("config", &["c", "w", "s"], (0, 0), "config [-c] [-w] [-s]"),
    syntax("connect", &[], (0, 1), "connect host:port"),
    syntax(
        "create",
        &["s", "e", "c", "t:"],
        (1, 3),
        "create [-s] [-e] [-c] [-t ttl] path [data] [acl]",
    ),
    syntax("delete", &["v:"], (1, 1), "delete [-v version] path"),
    syntax("deleteall", &["b:"], (1, 1), "deleteall path [-b batch size]"),
    syntax("delquota", &["n", "b", "N", "B"], (1, 1), "delquota [-n|-b|-N|-B] path"),
    syntax("exit", &[], (0, 0), "exit "),
    syntax("get", &["s", "w", "b", "x"], (1, 1), "get [-s] [-w] [-b] [-x] path"),
    syntax("getAcl", &["s"], (1, 1), "getAcl [-s] path"),
    syntax("getAllChildrenNumber", &[], (1, 1), "getAllChildrenNumber path"),
    syntax("getEphemerals", &[], (0, 1), "getEphemerals path"),
    syntax("history", &[], (0, 0), "history "),
    syntax("listquota", &[], (1, 1), "listquota path"),
    syntax("ls", &["s", "w", "R"], (1, 1), "ls [-s] [-w] [-R] path"),
    syntax("printwatches", &[], (0, 1), "printwatches on|off"),
    syntax("quit", &[], (0, 0), "quit "),
    syntax(
        "reconfig",
        &["s", "v:", "file:", "members:", "add:", "remove:"],
        (0, 0),
        "reconfig [-s] [-v version] [[-file path] | [-members \
         serverID=host:port1:port2;port3[,...]*]] | [-add serverId=host:port1:port2;port3[,...]]* \
         [-remove serverId[,...]*]",
    ),
    syntax("redo", &[], (1, 1), "redo cmdno"),
    syntax(
        "removewatches",
        &["c", "d", "a", "p", "r", "l"],
        (1, 1),
        "removewatches path [-c|-d|-a] [-l]",
    ),
    syntax("rmr", &[], (1, 1), "rmr path"),
    syntax("set", &["s", "v:", "b"], (2, 2), "set path data [-s] [-v version] [-b]"),
    syntax("setAcl", &["s", "v:", "R"], (2, 2), "setAcl [-s] [-v version] [-R] path acl"),
    syntax("setquota", &["n:", "b:", "N:", "B:"], (1, 1), "setquota -n|-b|-N|-B val path"),
    syntax("stat", &["w"], (1, 1), "stat [-w] path"),
    syntax("sync", &[], (1, 1), "sync path"),
    syntax("version", &[], (0, 0), "version "),
    syntax("whoami", &[], (0, 0), "whoami "),
];

/// Commands whose first argument is not validated as a path.
const WITHOUT_PATH: [&str; 5] = ["addauth", "connect", "listquota", "printwatches", "redo"];
/// Commands whose options are mutually exclusive.
const EXCLUSIVE_OPTIONS: [&str; 2] = ["delquota", "setquota"];

/// A parsed command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Command {
    pub(super) name: &'static str,
    pub(super) args: Vec<String>,
    options: BTreeMap<&'static str, String>,
}

impl Command {
    pub(super) fn parse(args: &[String]) -> Result<Command, Failure> {
        let [name, rest @ ..] = args else { return Err(Failure::new(usage())) };
        let Some(syntax) = COMMANDS.iter().find(|syntax| syntax.name == name) else {
            return Err(Failure {
                message: format!("{}Command not found: Command not found {name}", usage()),
                code: 127,
            });
        };
        let mut command = Command { name: syntax.name, args: Vec::new(), options: BTreeMap::new() };
        let mut rest = rest.iter();
        while let Some(word) = rest.next() {
            let Some(names) = options_in(word, syntax) else {
                command.args.push(word.clone());
                continue;
            };
            for name in names? {
                let value = match name.strip_suffix(':') {
                    Some(_) => rest.next().cloned().ok_or_else(|| Failure::new(syntax.usage))?,
                    None => String::new(),
                };
                command.options.insert(name.trim_end_matches(':'), value);
            }
        }
        if command.args.len() < syntax.arity.0 || command.args.len() > syntax.arity.1 {
            return Err(Failure::new(syntax.usage));
        }
        if EXCLUSIVE_OPTIONS.contains(&syntax.name) && command.options.len() > 1 {
            return Err(Failure::new(format!(
                "only one of -n, -b, -N and -B can be given; expected {}",
                syntax.usage
            )));
        }
        match command.args.first() {
            _ if WITHOUT_PATH.contains(&command.name) => Ok(command),
            Some(path) if !path.starts_with('/') => {
                Err(Failure::new("Path must start with / character"))
            }
            Some(path) if path.len() > 1 && path.ends_with('/') => {
                Err(Failure::new("Path must not end with / character"))
            }
            _ => Ok(command),
        }
    }

    /// Whether the command closes the session.
    pub(super) fn is_quit(&self) -> bool {
        matches!(self.name, "quit" | "exit" | "close")
    }

    pub(super) fn path(&self) -> &str {
        self.args.first().map_or("/", String::as_str)
    }

    pub(super) fn has(&self, option: &str) -> bool {
        self.options.contains_key(option)
    }

    pub(super) fn value(&self, option: &str) -> Option<&str> {
        self.options.get(option).map(String::as_str)
    }

    /// Parses an option's value as a number. Returns `default` if the option is absent.
    pub(super) fn number<T: std::str::FromStr>(
        &self,
        option: &str,
        default: T,
    ) -> Result<T, Failure> {
        match self.value(option) {
            None => Ok(default),
            Some(text) => text.parse().map_err(|_| {
                Failure::new(format!("invalid value for -{option}: {text} is not an integer"))
            }),
        }
    }

    pub(super) fn usage(&self) -> &'static str {
        COMMANDS.iter().find(|syntax| syntax.name == self.name).map_or("", |syntax| syntax.usage)
    }
}

/// Parses `word` as one option name or several combined letters. Returns `None` for a positional
/// argument.
fn options_in(word: &str, syntax: &CommandSyntax) -> Option<Result<Vec<&'static str>, Failure>> {
    let name = word
        .strip_prefix('-')
        .filter(|name| !name.is_empty() && !name.starts_with(|c: char| c.is_ascii_digit()))?;
    let find = |name: &str| {
        syntax.options.iter().copied().find(|option| option.trim_end_matches(':') == name)
    };
    if let Some(option) = find(name) {
        return Some(Ok(vec![option]));
    }
    let letters: Option<Vec<&'static str>> =
        name.chars().map(|letter| find(letter.encode_utf8(&mut [0; 4]))).collect();
    Some(letters.ok_or_else(|| {
        Failure::new(format!("Unrecognized option: {word}; expected {}", syntax.usage))
    }))
}

/// Returns the usage text of all commands.
pub(super) fn usage() -> String {
    let lines: String = COMMANDS.iter().map(|syntax| format!("\t{}\n", syntax.usage)).collect();
    format!("ZooKeeper -server host:port -client-configuration properties-file cmd args\n{lines}")
}

/// Splits a line at whitespace. A word that starts with a single or double quote extends to the
/// matching quote. Elsewhere quotes are literal, as in `{"a":1}` (Java:
/// `ZooKeeperMain.MyCommandOptions`).
pub(crate) fn words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut rest = line.trim_start();
    while let Some(first) = rest.chars().next() {
        let is_quote = matches!(first, '"' | '\'');
        let (word, after) = match rest[first.len_utf8()..].split_once(first) {
            Some((quoted, after)) if is_quote => (Some(quoted), after),
            // Skip an unmatched quote.
            _ if is_quote => (None, &rest[1..]),
            _ => {
                let (word, after) =
                    rest.split_at(rest.find(char::is_whitespace).unwrap_or(rest.len()));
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
    fn quotes_inside_a_word_are_literal() {
        assert_eq!(
            words(r#"set /a {"a":1} "two words" '' it's "open"#),
            ["set", "/a", r#"{"a":1}"#, "two words", "", "it's", "open"]
        );
    }

    #[test]
    fn options_may_appear_anywhere() {
        let command = parse("set /a 'two words' -s -v 3").expect("valid command");
        assert_eq!((command.path(), command.args[1].as_str()), ("/a", "two words"));
        assert_eq!((command.has("s"), command.number("v", -1)), (true, Ok(3)));
        let command = parse("reconfig -remove 1,2 -sv 1f").expect("valid command");
        assert_eq!(
            (command.has("s"), command.value("v"), command.value("remove")),
            (true, Some("1f"), Some("1,2"))
        );
        // A negative number is not an option.
        assert_eq!(parse("set /a -1").expect("valid command").args[1], "-1");
    }

    #[test]
    fn errors_use_java_exit_codes() {
        for (line, code, expected) in [
            ("ls", 1, "ls [-s] [-w] [-R] path"),
            ("ls a", 1, "Path must start with / character"),
            ("ls /a/", 1, "Path must not end with / character"),
            ("ls -x /", 1, "Unrecognized option: -x"),
            ("lss /", 127, "Command not found lss"),
            ("setquota -n 1 -b 2 /a", 1, "only one of"),
        ] {
            let failure = parse(line).expect_err(line);
            assert!(
                failure.code == code && failure.message.contains(expected),
                "{line}: {failure:?}"
            );
        }
    }
}
