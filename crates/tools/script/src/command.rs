//! Parser for script commands such as `propose 1 "x=1"`, `run 2s` and `cut from=1 to=2`.

use core::fmt;
use std::error::Error;

/// A command with its arguments.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Command {
    pub name: String,
    pub arguments: Vec<Argument>,
    /// Whether the command is in parentheses, which suppresses its output.
    pub silent: bool,
}

/// One argument of a command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Argument {
    /// A bare word or a quoted string.
    Positional(String),
    /// `key=value`
    KeyValue(String, String),
}

/// A line that cannot be parsed as a command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SyntaxError {
    /// The input from the position of the error.
    rest: String,
    expected: &'static str,
}

impl fmt::Display for SyntaxError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let SyntaxError { rest, expected } = self;
        if rest.is_empty() {
            write!(f, "unexpected end of line: expected {expected}")
        } else {
            write!(f, "syntax error at {rest:?}: expected {expected}")
        }
    }
}

impl Error for SyntaxError {}

impl Command {
    /// Parses one line of a golden script. The command may be in parentheses and may be followed by
    /// a comment.
    pub fn parse(line: &str) -> Result<Command, SyntaxError> {
        let mut parser = LineParser { rest: line.trim() };
        let silent = parser.take('(');
        parser.rest = parser.rest.trim_start();
        let name = parser.string("a command")?;
        let mut arguments = Vec::new();
        loop {
            let spaced = parser.rest.starts_with([' ', '\t']);
            parser.rest = parser.rest.trim_start();
            if (silent && parser.rest.starts_with(')')) || parser.is_at_end() {
                break;
            }
            if !spaced {
                return Err(parser.error("a space"));
            }
            let word = parser.string("a word, key=value or a quoted string")?;
            arguments.push(if parser.take('=') {
                let is_empty = parser.rest.is_empty() || parser.rest.starts_with([' ', '\t', ')']);
                Argument::KeyValue(
                    word,
                    if is_empty { String::new() } else { parser.string("a value")? },
                )
            } else {
                Argument::Positional(word)
            });
        }
        if silent && !parser.take(')') {
            return Err(parser.error("a closing parenthesis"));
        }
        parser.rest = parser.rest.trim_start();
        if parser.is_at_end() {
            Ok(Command { name, arguments, silent })
        } else {
            Err(parser.error("the end of the line"))
        }
    }
}

struct LineParser<'a> {
    rest: &'a str,
}

impl LineParser<'_> {
    fn error(&self, expected: &'static str) -> SyntaxError {
        SyntaxError { rest: self.rest.chars().take(40).collect(), expected }
    }

    fn is_at_end(&self) -> bool {
        self.rest.is_empty() || self.rest.starts_with('#') || self.rest.starts_with("//")
    }

    fn take(&mut self, expected: char) -> bool {
        let remaining = self.rest.strip_prefix(expected);
        self.rest = remaining.unwrap_or(self.rest);
        remaining.is_some()
    }

    fn next(&mut self) -> Option<char> {
        let next = self.rest.chars().next()?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    /// Parses a quoted string, or a bare word of letters, digits and `_-./@`.
    fn string(&mut self, expected: &'static str) -> Result<String, SyntaxError> {
        let is_word_start = |c: char| c.is_ascii_alphanumeric() || c == '_';
        match self.rest.chars().next() {
            Some(quote @ ('"' | '\'')) => self.quoted(quote),
            Some(first) if is_word_start(first) => {
                let end = self
                    .rest
                    .find(|c: char| !is_word_start(c) && !"-./@".contains(c))
                    .unwrap_or(self.rest.len());
                let (word, rest) = self.rest.split_at(end);
                self.rest = rest;
                Ok(word.to_owned())
            }
            _ => Err(self.error(expected)),
        }
    }

    fn quoted(&mut self, quote: char) -> Result<String, SyntaxError> {
        self.next();
        let mut text = String::new();
        loop {
            match self.next() {
                Some(c) if c == quote => return Ok(text),
                Some('\\') => text.push(self.escaped()?),
                Some(c) => text.push(c),
                None => return Err(self.error("a closing quote")),
            }
        }
    }

    fn escaped(&mut self) -> Result<char, SyntaxError> {
        let error = self.error("one of \\n \\r \\t \\0 \\\\ \\' \\\" \\x41 \\u{1f600}");
        let decoded = match self.next() {
            Some('n') => Some('\n'),
            Some('r') => Some('\r'),
            Some('t') => Some('\t'),
            Some('0') => Some('\0'),
            Some(same @ ('\\' | '\'' | '"')) => Some(same),
            Some('x') => {
                self.rest.get(..2).and_then(|digits| u8::from_str_radix(digits, 16).ok()).map(
                    |byte| {
                        self.rest = &self.rest[2..];
                        char::from(byte)
                    },
                )
            }
            Some('u') => {
                self.rest.strip_prefix('{').and_then(|rest| rest.split_once('}')).and_then(
                    |(digits, rest)| {
                        self.rest = rest;
                        u32::from_str_radix(digits, 16).ok().and_then(char::from_u32)
                    },
                )
            }
            _ => None,
        };
        decoded.ok_or(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(name: &str, arguments: &[Argument]) -> Command {
        Command { name: name.into(), arguments: arguments.to_vec(), silent: false }
    }

    fn word(word: &str) -> Argument {
        Argument::Positional(word.into())
    }

    #[test]
    fn parses_golden_script_lines() {
        let key = |key: &str, value: &str| Argument::KeyValue(key.into(), value.into());
        assert_eq!(Command::parse("run 2s"), Ok(command("run", &[word("2s")])));
        assert_eq!(
            Command::parse("(run 2s)"),
            Ok(Command { silent: true, ..command("run", &[word("2s")]) })
        );
        assert_eq!(
            Command::parse(" partition \"1 2\" '3' # two sides"),
            Ok(command("partition", &[word("1 2"), word("3")]))
        );
        assert_eq!(
            Command::parse("cut from=1 group.1=\"1:2\""),
            Ok(command("cut", &[key("from", "1"), key("group.1", "1:2")]))
        );
        assert_eq!(
            Command::parse(r#"propose 1 "\"\\\n\x41\u{4e2d} 文""#),
            Ok(command("propose", &[word("1"), word("\"\\\nA中 文")]))
        );
        assert_eq!(
            Command::parse("propose 1 \"\""),
            Ok(command("propose", &[word("1"), word("")]))
        );
    }

    #[test]
    fn syntax_errors_name_the_expected_token() {
        for (line, expected) in [
            ("", "unexpected end of line: expected a command"),
            ("(run 2s", "unexpected end of line: expected a closing parenthesis"),
            (
                "propose 1 <b>",
                "syntax error at \"<b>\": expected a word, key=value or a quoted string",
            ),
            ("propose 1 \"x", "unexpected end of line: expected a closing quote"),
            ("run \"2s\"\"3s\"", "syntax error at \"\\\"3s\\\"\": expected a space"),
            ("(run 2s) now", "syntax error at \"now\": expected the end of the line"),
        ] {
            assert_eq!(Command::parse(line).expect_err(line).to_string(), expected);
        }
        assert!(
            Command::parse(r#"propose 1 "\q""#)
                .expect_err("invalid escape")
                .to_string()
                .contains(r"\n \r")
        );
    }
}
