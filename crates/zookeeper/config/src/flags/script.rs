//! Evaluates the variable assignments of a shell script without running it.
//!
//! Quotes, variable expansion and default values are supported. Command substitution yields
//! [`UNKNOWN`]. Conditional assignments are applied as if the condition held, and marked as
//! conditional.

use super::super::error::{ConfigError, KeySource};
use std::collections::BTreeMap;
use std::path::Path;

/// Placeholder for a value that cannot be determined without running the script.
pub const UNKNOWN: char = '\u{fffd}';

/// Maximum number of characters that the scripts may copy from variables. `A=$A$A` doubles a value.
const EXPANDED_CHARS_MAX: usize = 4 << 20;
/// Maximum nesting of `${NAME:-…}`.
const DEFAULTS_DEPTH_MAX: usize = 32;

/// A character, and the index of its source location.
type CharWithOrigin = (char, usize);

/// The variables that scripts have set so far. They override the environment.
pub(super) struct ShellVariables<'a> {
    environment: &'a dyn Fn(&str) -> Option<String>,
    /// `None` marks a variable removed by `unset`.
    variables: BTreeMap<String, Option<Vec<CharWithOrigin>>>,
    /// Source locations, each with a flag for whether it is conditional.
    locations: Vec<(KeySource, bool)>,
    /// The number of characters that the scripts have copied from variables.
    expanded_chars: usize,
    pub(super) warnings: Vec<String>,
}

/// A word of a variable's value.
#[derive(Debug)]
pub(super) struct VariableValueWord {
    pub(super) text: String,
    pub(super) location: KeySource,
    pub(super) conditional: bool,
}

impl<'a> ShellVariables<'a> {
    pub(super) fn new(environment: &'a dyn Fn(&str) -> Option<String>) -> ShellVariables<'a> {
        ShellVariables {
            environment,
            variables: BTreeMap::new(),
            locations: Vec::new(),
            expanded_chars: 0,
            warnings: Vec::new(),
        }
    }

    /// Splits a variable into words, like an unquoted `$NAME`.
    pub(super) fn words(&mut self, name: &str) -> Vec<VariableValueWord> {
        let chars = self.value(name).unwrap_or_default();
        let words = chars.split(|(ch, _)| ch.is_ascii_whitespace()).filter(|word| !word.is_empty());
        let word = |chars: &[CharWithOrigin]| {
            let (location, conditional) = self.locations[chars[0].1].clone();
            VariableValueWord {
                text: chars.iter().map(|(ch, _)| ch).collect(),
                location,
                conditional,
            }
        };
        words.map(word).collect()
    }

    /// The options in a variable that the JDK splits itself.
    pub(super) fn jdk_options(
        &mut self,
        name: &str,
    ) -> Result<Vec<VariableValueWord>, ConfigError> {
        let (chars, origins): (Vec<char>, Vec<usize>) =
            self.value(name).unwrap_or_default().into_iter().unzip();
        let origin = |at: usize| self.locations[origins[at]].clone();
        let word = |(at, text)| {
            let (location, conditional) = origin(at);
            VariableValueWord { text, location, conditional }
        };
        Ok(super::options::split(&chars, |at| origin(at).0)?.into_iter().map(word).collect())
    }

    fn value(&mut self, name: &str) -> Option<Vec<CharWithOrigin>> {
        if let Some(value) = self.variables.get(name) {
            return value.clone();
        }
        let value = (self.environment)(name)?;
        let location = self.location(KeySource::Variable(name.to_owned()), false);
        Some(value.chars().map(|ch| (ch, location)).collect())
    }

    fn location(&mut self, location: KeySource, conditional: bool) -> usize {
        let location = (location, conditional);
        if self.locations.last() != Some(&location) {
            self.locations.push(location);
        }
        self.locations.len() - 1
    }

    /// Applies the assignments in a script.
    pub(super) fn read(&mut self, path: &Path, text: &str) -> Result<(), ConfigError> {
        let text = text.replace("\r\n", "\n");
        let mut parser = ShellVariableParser {
            script: self,
            path,
            rest: text.chars().collect(),
            at: 0,
            line: 1,
            depth: 0,
            defaults_depth: 0,
            is_conditional: false,
        };
        parser.run()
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
    /// Nesting depth of default values.
    defaults_depth: usize,
    /// The current command follows `&&` or `||`, or runs in a subshell.
    is_conditional: bool,
}

impl ShellVariableParser<'_, '_> {
    fn run(&mut self) -> Result<(), ConfigError> {
        let mut command = Vec::new();
        while let Some(ch) = self.peek(0) {
            match ch {
                ' ' | '\t' => self.skip(1),
                '\\' if self.peek(1) == Some('\n') => self.skip(2),
                '#' => {
                    while self.peek(0).is_some_and(|ch| ch != '\n') {
                        self.skip(1);
                    }
                }
                '\n' | ';' | '&' | '|' | '(' | ')' => {
                    self.execute(std::mem::take(&mut command))?;
                    let is_and_or = matches!(ch, '&' | '|') && self.peek(1) == Some(ch);
                    // Pipelines and parentheses run in a subshell.
                    self.is_conditional = is_and_or || matches!(ch, '|' | '(');
                    self.skip(if is_and_or { 2 } else { 1 });
                }
                _ => command.push(self.word(false)?),
            }
        }
        self.execute(command)
    }

    fn peek(&self, ahead: usize) -> Option<char> {
        self.rest.get(self.at + ahead).copied()
    }

    fn skip(&mut self, count: usize) {
        let end = (self.at + count).min(self.rest.len());
        self.line += self.rest[self.at..end].iter().filter(|&&ch| ch == '\n').count();
        self.at = end;
    }

    /// Applies a command's effect on the variables.
    fn execute(&mut self, command: Vec<Vec<CharWithOrigin>>) -> Result<(), ConfigError> {
        let mut words = command
            .into_iter()
            .map(|word| (word.iter().map(|(ch, _)| ch).collect::<String>(), word))
            .peekable();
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
                if self.depth == 0 && !self.is_conditional {
                    words.for_each(|(name, _)| drop(self.script.variables.insert(name, None)));
                }
                return Ok(());
            }
            Some("." | "source") => {
                let files: Vec<String> = words.skip(1).map(|(word, _)| word).collect();
                let location = KeySource::Line(self.path.to_owned(), self.line);
                self.script.warnings.push(format!(
                    "{location}: variables set by the sourced file {} are ignored",
                    files.join(" ")
                ));
                return Ok(());
            }
            // An assignment that prefixes a command applies only to that command.
            _ if !words.clone().all(|(word, _)| assignment(&word).is_some()) => return Ok(()),
            _ => {}
        }
        for (word, chars) in words {
            if let Some((name, appends)) = assignment(&word) {
                let value = chars[name.len() + if appends { 2 } else { 1 }..].to_vec();
                self.assign(name, appends, value)?;
            }
        }
        Ok(())
    }

    fn assign(
        &mut self,
        name: &str,
        appends: bool,
        mut value: Vec<CharWithOrigin>,
    ) -> Result<(), ConfigError> {
        if self.depth > 0 || self.is_conditional {
            // A conditional assignment may not run. Keep the old value unless the new one may set
            // system properties.
            let new = value
                .iter()
                .filter(|(_, location)| self.script.locations[*location].1)
                .map(|(ch, _)| ch);
            let new: String = new.collect();
            if !["-D", "@", "-XX:VMOptionsFile="].iter().any(|option| new.contains(option)) {
                return Ok(());
            }
        }
        if appends {
            value = [self.variable(name)?.unwrap_or_default(), value].concat();
        }
        self.script.variables.insert(name.to_owned(), Some(value));
        Ok(())
    }

    /// A copy of a variable's value.
    fn variable(&mut self, name: &str) -> Result<Option<Vec<CharWithOrigin>>, ConfigError> {
        let value = self.script.value(name);
        self.script.expanded_chars += value.as_ref().map_or(0, Vec::len);
        if self.script.expanded_chars > EXPANDED_CHARS_MAX {
            let message = format!(
                "the variables expand to more than {EXPANDED_CHARS_MAX} characters; shorten {name}"
            );
            return Err(self.error(self.line, message));
        }
        Ok(value)
    }

    /// Parses a word up to whitespace or a command separator, or all remaining input if `until_eof`
    /// is set.
    fn word(&mut self, until_eof: bool) -> Result<Vec<CharWithOrigin>, ConfigError> {
        let mut word = Vec::new();
        while let Some(ch) = self.peek(0) {
            match ch {
                ' ' | '\t' | '\n' | ';' | '&' | '|' | '(' | ')' if !until_eof => break,
                '\'' => {
                    let open_line = self.line;
                    self.skip(1);
                    while self.peek(0) != Some('\'') {
                        self.literal(&mut word, open_line, ch)?;
                    }
                    self.skip(1);
                }
                '"' => {
                    let open_line = self.line;
                    self.skip(1);
                    while self.peek(0) != Some('"') {
                        match (self.peek(0), self.peek(1)) {
                            (Some('\\'), Some('\n')) => self.skip(2),
                            (Some('\\'), Some('"' | '\\' | '$' | '`')) => {
                                self.skip(1);
                                self.literal(&mut word, open_line, ch)?;
                            }
                            (Some('$' | '`'), _) => self.expand(&mut word)?,
                            _ => self.literal(&mut word, open_line, ch)?,
                        }
                    }
                    self.skip(1);
                }
                '\\' if self.peek(1) == Some('\n') => self.skip(2),
                '\\' => {
                    self.skip(1);
                    if self.peek(0).is_some() {
                        self.literal(&mut word, self.line, ch)?;
                    }
                }
                '$' | '`' => self.expand(&mut word)?,
                _ => self.literal(&mut word, self.line, ch)?,
            }
        }
        Ok(word)
    }

    /// Consumes one character literally. EOF is reported as an unmatched `quote` on `open_line`.
    fn literal(
        &mut self,
        word: &mut Vec<CharWithOrigin>,
        open_line: usize,
        quote: char,
    ) -> Result<(), ConfigError> {
        let ch = self.peek(0).ok_or_else(|| self.unmatched(open_line, quote))?;
        let origin = self.origin();
        word.push((ch, origin));
        self.skip(1);
        Ok(())
    }

    fn origin(&mut self) -> usize {
        let conditional = self.depth > 0 || self.is_conditional;
        self.script.location(KeySource::Line(self.path.to_owned(), self.line), conditional)
    }

    fn unmatched(&self, line: usize, quote: char) -> ConfigError {
        self.error(line, format!("unmatched {quote}"))
    }

    fn error(&self, line: usize, message: String) -> ConfigError {
        ConfigError::InvalidSetting {
            location: KeySource::Line(self.path.to_owned(), line),
            message,
        }
    }

    /// Expands `$NAME`, `${NAME:-…}`, `$(…)` or a command in backticks.
    fn expand(&mut self, word: &mut Vec<CharWithOrigin>) -> Result<(), ConfigError> {
        let origin = self.origin();
        let open_line = self.line;
        match (self.peek(0), self.peek(1)) {
            (Some('`'), _) => {
                self.skip(1);
                while self.peek(0).ok_or_else(|| self.unmatched(open_line, '`'))? != '`' {
                    self.skip(1);
                }
                self.skip(1);
                word.push((UNKNOWN, origin));
            }
            (_, Some('(')) => {
                self.skip(1);
                self.enclosed('(', ')')?;
                word.push((UNKNOWN, origin));
            }
            (_, Some('{')) => {
                self.skip(1);
                let inner = self.enclosed('{', '}')?;
                let value = self.parameter(&inner, open_line)?;
                word.extend(value);
            }
            (_, Some(ch)) if is_name_char(ch) && !ch.is_ascii_digit() => {
                self.skip(1);
                let mut name = String::new();
                while let Some(ch) = self.peek(0).filter(|&ch| is_name_char(ch)) {
                    name.push(ch);
                    self.skip(1);
                }
                word.extend(self.variable(&name)?.unwrap_or_default());
            }
            // A positional or special parameter, or a literal `$`.
            (_, next) => {
                let special = next.is_some_and(|ch| ch.is_ascii_digit() || "@*#?$!-".contains(ch));
                self.skip(if special { 2 } else { 1 });
                word.push((if special { UNKNOWN } else { '$' }, origin));
            }
        }
        Ok(())
    }

    /// Consumes a balanced pair of brackets and returns the text between them.
    fn enclosed(&mut self, open: char, close: char) -> Result<String, ConfigError> {
        let open_line = self.line;
        let mut inner = String::new();
        let mut depth = 0;
        loop {
            let ch = self.peek(0).ok_or_else(|| self.unmatched(open_line, open))?;
            self.skip(1);
            depth += usize::from(ch == open);
            depth -= usize::from(ch == close);
            if depth == 0 {
                return Ok(inner.split_off(1));
            }
            inner.push(ch);
        }
    }

    /// Expands `${inner}`.
    fn parameter(&mut self, inner: &str, line: usize) -> Result<Vec<CharWithOrigin>, ConfigError> {
        let end = inner.find(|ch| !is_name_char(ch)).unwrap_or(inner.len());
        let (name, rest) = inner.split_at(end);
        let value = self.variable(name)?;
        let (rest, is_set) = match rest.strip_prefix(':') {
            Some(rest) => (rest, value.as_ref().is_some_and(|value| !value.is_empty())),
            None => (rest, value.is_some()),
        };
        let value = value.unwrap_or_default();
        let alternative = match rest.chars().next() {
            None => return Ok(value),
            Some('-' | '=') if is_set => return Ok(value),
            Some('+') if !is_set => return Ok(Vec::new()),
            Some('-' | '=' | '+') => &rest[1..],
            // Substring and pattern expansions are not evaluated.
            Some(_) => {
                let origin = self.origin();
                return Ok(vec![(UNKNOWN, origin)]);
            }
        };
        if self.defaults_depth == DEFAULTS_DEPTH_MAX {
            let message = format!(
                "default values are nested more than {DEFAULTS_DEPTH_MAX} levels deep; split the \
                 assignment"
            );
            return Err(self.error(line, message));
        }
        ShellVariableParser {
            script: self.script,
            path: self.path,
            rest: alternative.chars().collect(),
            at: 0,
            line,
            depth: self.depth,
            defaults_depth: self.defaults_depth + 1,
            is_conditional: self.is_conditional,
        }
        .word(true)
    }
}

fn is_keyword(word: &str) -> bool {
    const KEYWORDS: [&str; 17] = [
        "if", "then", "elif", "else", "fi", "while", "until", "for", "do", "done", "case", "esac",
        "{", "}", "!", "function", "time",
    ];
    KEYWORDS.contains(&word)
}

fn is_name_char(ch: char) -> bool {
    ch.is_ascii_alphanumeric() || ch == '_'
}

/// Returns the name in `NAME=…` or `NAME+=…`, and whether the assignment appends.
fn assignment(word: &str) -> Option<(&str, bool)> {
    let (name, _) = word.split_once('=')?;
    let (name, appends) = name.strip_suffix('+').map_or((name, false), |name| (name, true));
    let is_valid = !name.is_empty()
        && name.chars().all(is_name_char)
        && !name.starts_with(|ch: char| ch.is_ascii_digit());
    is_valid.then_some((name, appends))
}
