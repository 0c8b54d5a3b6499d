//! Evaluates the variable assignments of a shell script without running it.
//!
//! Quotes, variable expansion and default values are supported. Command substitution yields [`UNKNOWN`]. Conditional assignments
//! are applied as if the condition held, and marked as conditional.

use super::super::error::{ConfigError, KeySource};
use std::collections::BTreeMap;
use std::path::Path;

/// Placeholder for a value that cannot be determined without running the script.
pub(in super::super) const UNKNOWN: char = '\u{fffd}';

/// A character, and the index of its source location.
type CharWithOrigin = (char, usize);

/// The variables that scripts have set so far. They override the environment.
pub(super) struct ShellVariables<'a> {
    environment: &'a dyn Fn(&str) -> Option<String>,
    /// `None` marks a variable removed by `unset`.
    variables: BTreeMap<String, Option<Vec<CharWithOrigin>>>,
    /// Source locations, each with a flag for whether it is conditional.
    places: Vec<(KeySource, bool)>,
    pub(super) warnings: Vec<String>,
}

/// A word of a variable's value.
#[derive(Debug)]
pub(super) struct VariableValueWord {
    pub(super) text: String,
    pub(super) place: KeySource,
    pub(super) conditional: bool,
}

impl<'a> ShellVariables<'a> {
    pub(super) fn new(environment: &'a dyn Fn(&str) -> Option<String>) -> ShellVariables<'a> {
        ShellVariables { environment, variables: BTreeMap::new(), places: Vec::new(), warnings: Vec::new() }
    }

    /// Splits a variable into words, like an unquoted `$NAME`.
    pub(super) fn words(&mut self, name: &str) -> Vec<VariableValueWord> {
        let letters = self.value(name).unwrap_or_default();
        let words = letters.split(|(letter, _)| letter.is_ascii_whitespace()).filter(|word| !word.is_empty());
        let word = |letters: &[CharWithOrigin]| {
            let (place, conditional) = self.places[letters[0].1].clone();
            VariableValueWord { text: letters.iter().map(|(letter, _)| letter).collect(), place, conditional }
        };
        words.map(word).collect()
    }

    /// The options in a variable that the JDK splits itself.
    pub(super) fn jdk_options(&mut self, name: &str) -> Result<Vec<VariableValueWord>, ConfigError> {
        let (chars, origins): (Vec<char>, Vec<usize>) = self.value(name).unwrap_or_default().into_iter().unzip();
        let origin = |at: usize| self.places[origins[at]].clone();
        let word = |(at, text)| {
            let (place, conditional) = origin(at);
            VariableValueWord { text, place, conditional }
        };
        Ok(super::options::split(&chars, |at| origin(at).0)?.into_iter().map(word).collect())
    }

    fn value(&mut self, name: &str) -> Option<Vec<CharWithOrigin>> {
        if let Some(value) = self.variables.get(name) {
            return value.clone();
        }
        let value = (self.environment)(name)?;
        let place = self.place(KeySource::Variable(name.to_owned()), false);
        Some(value.chars().map(|letter| (letter, place)).collect())
    }

    fn place(&mut self, place: KeySource, conditional: bool) -> usize {
        let place = (place, conditional);
        self.places.iter().position(|known| *known == place).unwrap_or_else(|| {
            self.places.push(place);
            self.places.len() - 1
        })
    }

    /// Applies the assignments in a script.
    pub(super) fn read(&mut self, path: &Path, text: &str) -> Result<(), ConfigError> {
        let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
        let mut reading =
            ShellVariableParser { script: self, path, rest: text.chars().collect(), at: 0, line: 1, depth: 0, doubtful: false };
        reading.run()
    }
}

/// The parser's state within a script.
struct ShellVariableParser<'r, 'a> {
    script: &'r mut ShellVariables<'a>,
    path: &'r Path,
    rest: Vec<char>,
    at: usize,
    line: usize,
    /// Nesting depth of conditionals, loops and functions.
    depth: usize,
    /// The current command follows `&&` or `||`, or runs in a subshell.
    doubtful: bool,
}

impl ShellVariableParser<'_, '_> {
    fn run(&mut self) -> Result<(), ConfigError> {
        let mut command = Vec::new();
        while let Some(letter) = self.peek(0) {
            match letter {
                ' ' | '\t' => self.skip(1),
                '\\' if self.peek(1) == Some('\n') => self.skip(2),
                '#' => {
                    while self.peek(0).is_some_and(|letter| letter != '\n') {
                        self.skip(1);
                    }
                }
                '\n' | ';' | '&' | '|' | '(' | ')' => {
                    self.carry_out(std::mem::take(&mut command));
                    let twice = matches!(letter, '&' | '|') && self.peek(1) == Some(letter);
                    // Pipelines and parentheses run in a subshell.
                    self.doubtful = twice || matches!(letter, '|' | '(');
                    self.skip(if twice { 2 } else { 1 });
                }
                _ => command.push(self.word(false)?),
            }
        }
        self.carry_out(command);
        Ok(())
    }

    fn peek(&self, ahead: usize) -> Option<char> {
        self.rest.get(self.at + ahead).copied()
    }

    fn skip(&mut self, count: usize) {
        let end = (self.at + count).min(self.rest.len());
        self.line += self.rest[self.at..end].iter().filter(|&&letter| letter == '\n').count();
        self.at = end;
    }

    /// Applies a command's effect on the variables.
    fn carry_out(&mut self, command: Vec<Vec<CharWithOrigin>>) {
        let mut words =
            command.into_iter().map(|word| (word.iter().map(|(letter, _)| letter).collect::<String>(), word)).peekable();
        while let Some((word, _)) = words.next_if(|(word, _)| is_keyword(word)) {
            match word.as_str() {
                "if" | "while" | "until" | "for" | "case" | "{" | "function" => self.depth += 1,
                "fi" | "done" | "esac" | "}" => self.depth = self.depth.saturating_sub(1),
                _ => {}
            }
        }
        let first = words.peek().map(|(word, _)| word.clone());
        match first.as_deref() {
            Some("export" | "declare" | "typeset" | "readonly") => {
                words.next();
            }
            Some("unset") => {
                if self.depth == 0 && !self.doubtful {
                    words.for_each(|(name, _)| drop(self.script.variables.insert(name, None)));
                }
                return;
            }
            Some("." | "source") => {
                let named: Vec<String> = words.skip(1).map(|(word, _)| word).collect();
                let place = KeySource::Line(self.path.to_owned(), self.line);
                self.script.warnings.push(format!("{place}: variables set by the sourced file {} are ignored", named.join(" ")));
                return;
            }
            // An assignment that prefixes a command applies only to that command.
            _ if !words.clone().all(|(word, _)| assignment(&word).is_some()) => return,
            _ => {}
        }
        for (word, letters) in words {
            if let Some((name, adds)) = assignment(&word) {
                let value = letters[name.len() + if adds { 2 } else { 1 }..].to_vec();
                self.assign(name, adds, value);
            }
        }
    }

    fn assign(&mut self, name: &str, adds: bool, mut value: Vec<CharWithOrigin>) {
        if self.depth > 0 || self.doubtful {
            // A conditional assignment may not run. Keep the old value unless the new one may set system properties.
            let new = value.iter().filter(|(_, place)| self.script.places[*place].1).map(|(letter, _)| letter);
            let new: String = new.collect();
            if !["-D", "@", "-XX:VMOptionsFile="].iter().any(|option| new.contains(option)) {
                return;
            }
        }
        if adds {
            value = [self.script.value(name).unwrap_or_default(), value].concat();
        }
        self.script.variables.insert(name.to_owned(), Some(value));
    }

    /// Parses a word up to whitespace or a command separator, or all remaining input if `until_eof` is set.
    fn word(&mut self, to_the_end: bool) -> Result<Vec<CharWithOrigin>, ConfigError> {
        let mut word = Vec::new();
        while let Some(letter) = self.peek(0) {
            match letter {
                ' ' | '\t' | '\n' | ';' | '&' | '|' | '(' | ')' if !to_the_end => break,
                '\'' => {
                    let opened = self.line;
                    self.skip(1);
                    while self.peek(0) != Some('\'') {
                        self.literal(&mut word, opened, letter)?;
                    }
                    self.skip(1);
                }
                '"' => {
                    let opened = self.line;
                    self.skip(1);
                    while self.peek(0) != Some('"') {
                        match (self.peek(0), self.peek(1)) {
                            (Some('\\'), Some('\n')) => self.skip(2),
                            (Some('\\'), Some('"' | '\\' | '$' | '`')) => {
                                self.skip(1);
                                self.literal(&mut word, opened, letter)?;
                            }
                            (Some('$' | '`'), _) => self.expand(&mut word)?,
                            _ => self.literal(&mut word, opened, letter)?,
                        }
                    }
                    self.skip(1);
                }
                '\\' if self.peek(1) == Some('\n') => self.skip(2),
                '\\' => {
                    self.skip(1);
                    if self.peek(0).is_some() {
                        self.literal(&mut word, self.line, letter)?;
                    }
                }
                '$' | '`' => self.expand(&mut word)?,
                _ => self.literal(&mut word, self.line, letter)?,
            }
        }
        Ok(word)
    }

    /// Consumes one character literally. EOF is reported as an unmatched `quote` on `open_line`.
    fn literal(&mut self, word: &mut Vec<CharWithOrigin>, opened: usize, quote: char) -> Result<(), ConfigError> {
        let letter = self.peek(0).ok_or_else(|| self.endless(opened, quote))?;
        let here = self.here();
        word.push((letter, here));
        self.skip(1);
        Ok(())
    }

    fn here(&mut self) -> usize {
        let conditional = self.depth > 0 || self.doubtful;
        self.script.place(KeySource::Line(self.path.to_owned(), self.line), conditional)
    }

    fn endless(&self, line: usize, quote: char) -> ConfigError {
        ConfigError::At {
            place: KeySource::Line(self.path.to_owned(), line),
            sentence: format!("unmatched {quote}"),
        }
    }

    /// Expands `$NAME`, `${NAME:-…}`, `$(…)` or a command in backticks.
    fn expand(&mut self, word: &mut Vec<CharWithOrigin>) -> Result<(), ConfigError> {
        let (here, opened) = (self.here(), self.line);
        match (self.peek(0), self.peek(1)) {
            (Some('`'), _) => {
                self.skip(1);
                while self.peek(0).ok_or_else(|| self.endless(opened, '`'))? != '`' {
                    self.skip(1);
                }
                self.skip(1);
                word.push((UNKNOWN, here));
            }
            (_, Some('(')) => {
                self.skip(1);
                self.enclosed('(', ')')?;
                word.push((UNKNOWN, here));
            }
            (_, Some('{')) => {
                self.skip(1);
                let inner = self.enclosed('{', '}')?;
                let value = self.parameter(&inner, opened)?;
                word.extend(value);
            }
            (_, Some(letter)) if is_of_name(letter) && !letter.is_ascii_digit() => {
                self.skip(1);
                let mut name = String::new();
                while let Some(letter) = self.peek(0).filter(|&letter| is_of_name(letter)) {
                    name.push(letter);
                    self.skip(1);
                }
                word.extend(self.script.value(&name).unwrap_or_default());
            }
            // A positional or special parameter, or a literal `$`.
            (_, next) => {
                let special = next.is_some_and(|letter| letter.is_ascii_digit() || "@*#?$!-".contains(letter));
                self.skip(if special { 2 } else { 1 });
                word.push((if special { UNKNOWN } else { '$' }, here));
            }
        }
        Ok(())
    }

    /// Consumes a balanced pair of brackets and returns the text between them.
    fn enclosed(&mut self, open: char, close: char) -> Result<String, ConfigError> {
        let (opened, mut inner, mut depth) = (self.line, String::new(), 0);
        loop {
            let letter = self.peek(0).ok_or_else(|| self.endless(opened, open))?;
            self.skip(1);
            depth += usize::from(letter == open);
            depth -= usize::from(letter == close);
            if depth == 0 {
                return Ok(inner.split_off(1));
            }
            inner.push(letter);
        }
    }

    /// Expands `${inner}`.
    fn parameter(&mut self, inner: &str, line: usize) -> Result<Vec<CharWithOrigin>, ConfigError> {
        let end = inner.find(|letter| !is_of_name(letter)).unwrap_or(inner.len());
        let (name, rest) = inner.split_at(end);
        let value = self.script.value(name);
        let (rest, counts) = match rest.strip_prefix(':') {
            Some(rest) => (rest, value.as_ref().is_some_and(|value| !value.is_empty())),
            None => (rest, value.is_some()),
        };
        let value = value.unwrap_or_default();
        let other = match rest.chars().next() {
            None => return Ok(value),
            Some('-' | '=') if counts => return Ok(value),
            Some('+') if !counts => return Ok(Vec::new()),
            Some('-' | '=' | '+') => &rest[1..],
            // Substring and pattern expansions are not evaluated.
            Some(_) => {
                let here = self.here();
                return Ok(vec![(UNKNOWN, here)]);
            }
        };
        let rest = other.chars().collect();
        let (path, depth, doubtful) = (self.path, self.depth, self.doubtful);
        ShellVariableParser { script: self.script, path, rest, at: 0, line, depth, doubtful }.word(true)
    }
}

fn is_keyword(word: &str) -> bool {
    const WORDS: [&str; 17] = [
        "if", "then", "elif", "else", "fi", "while", "until", "for", "do", "done", "case", "esac", "{", "}", "!", "function",
        "time",
    ];
    WORDS.contains(&word)
}

fn is_of_name(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '_'
}

/// Returns the name in `NAME=…` or `NAME+=…`, and whether the assignment appends.
fn assignment(word: &str) -> Option<(&str, bool)> {
    let (name, _) = word.split_once('=')?;
    let (name, adds) = name.strip_suffix('+').map_or((name, false), |name| (name, true));
    let named = !name.is_empty() && name.chars().all(is_of_name) && !name.starts_with(|letter: char| letter.is_ascii_digit());
    named.then_some((name, adds))
}
