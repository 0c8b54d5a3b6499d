//! Parses a command's arguments into typed values.

use crate::command::{Argument, Command};
use consensus::NodeId;
use core::fmt;
use core::time::Duration;
use std::collections::VecDeque;
use std::error::Error;
use std::str::FromStr;

/// Maximum value of a duration argument.
const SPAN_MAX: Duration = Duration::from_secs(3600);

/// A command's unconsumed arguments.
pub struct Args<'a> {
    words: VecDeque<&'a str>,
    keys: VecDeque<(&'a str, &'a str)>,
}

/// An invalid or missing argument.
#[derive(Debug)]
pub struct BadArgument {
    given: String,
    wanted: &'static str,
}

impl fmt::Display for BadArgument {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "invalid argument {:?}: expected {}", self.given, self.wanted)
    }
}

impl Error for BadArgument {}

impl BadArgument {
    pub(crate) fn boxed(given: &str, wanted: &'static str) -> Box<dyn Error> {
        Box::new(BadArgument { given: given.into(), wanted })
    }
}

impl<'a> Args<'a> {
    pub(crate) fn of(command: &'a Command) -> Args<'a> {
        let mut args = Args { words: VecDeque::new(), keys: VecDeque::new() };
        for argument in &command.arguments {
            match argument {
                Argument::Word(word) => args.words.push_back(word),
                Argument::Key(key, value) => args.keys.push_back((key, value)),
            }
        }
        args
    }

    /// Takes the next positional argument, if any.
    pub fn word(&mut self) -> Option<&'a str> {
        self.words.pop_front()
    }

    /// Takes the next positional argument, or fails if there is none.
    pub fn needed(&mut self, wanted: &'static str) -> Result<&'a str, Box<dyn Error>> {
        self.word().ok_or_else(|| BadArgument::boxed("", wanted))
    }

    /// Parses the next positional argument as a member id.
    pub fn node(&mut self) -> Result<NodeId, Box<dyn Error>> {
        node(self.needed("a member id")?)
    }

    /// Parses all remaining positional arguments as member ids.
    pub fn nodes(&mut self) -> Result<Vec<NodeId>, Box<dyn Error>> {
        core::iter::from_fn(|| self.word()).map(node).collect()
    }

    /// Parses the next positional argument as a duration.
    pub fn span(&mut self) -> Result<Duration, Box<dyn Error>> {
        span(self.needed("a duration such as 150ms or 2s")?)
    }

    /// The value of `key=…`, if given.
    pub fn key(&mut self, key: &str) -> Option<&'a str> {
        let at = self.keys.iter().position(|(given, _)| *given == key)?;
        self.keys.remove(at).map(|(_, value)| value)
    }

    /// The value of `key=…` as a member id, if given.
    pub fn key_node(&mut self, key: &str) -> Result<Option<NodeId>, Box<dyn Error>> {
        self.key(key).map(node).transpose()
    }

    /// The value of `key=…` as a number, if given.
    pub fn key_number<T: FromStr>(&mut self, key: &str) -> Result<Option<T>, Box<dyn Error>> {
        self.key(key).map(number).transpose()
    }

    /// Takes the next remaining `key=value` argument.
    pub fn any_key(&mut self) -> Option<(&'a str, &'a str)> {
        self.keys.pop_front()
    }

    /// Fails if any argument is unconsumed.
    pub fn end(self) -> Result<(), Box<dyn Error>> {
        let key = self.keys.front().map(|(key, value)| format!("{key}={value}"));
        match self.words.front().map(|word| (*word).to_owned()).or(key) {
            Some(left) => Err(BadArgument::boxed(&left, "no further arguments")),
            None => Ok(()),
        }
    }
}

/// Parses a member id.
pub(crate) fn node(word: &str) -> Result<NodeId, Box<dyn Error>> {
    word.parse().map(NodeId).map_err(|_| BadArgument::boxed(word, "a member id"))
}

pub(crate) fn number<T: FromStr>(word: &str) -> Result<T, Box<dyn Error>> {
    word.parse().map_err(|_| BadArgument::boxed(word, "a number"))
}

/// Parses `on` or `off`.
pub(crate) fn switch(word: &str) -> Result<bool, Box<dyn Error>> {
    match word {
        "on" => Ok(true),
        "off" => Ok(false),
        _ => Err(BadArgument::boxed(word, "on or off")),
    }
}

/// Parses a duration such as `150ms` or `2s`. The maximum of one hour exceeds every protocol timeout.
pub(crate) fn span(word: &str) -> Result<Duration, Box<dyn Error>> {
    let bad = || BadArgument::boxed(word, "a duration such as 150ms or 2s");
    let (digits, unit) = match word.strip_suffix("ms") {
        Some(digits) => (digits, Duration::from_millis(1)),
        None => (word.strip_suffix('s').ok_or_else(bad)?, Duration::from_secs(1)),
    };
    let span = unit * digits.parse::<u32>().map_err(|_| bad())?;
    if span > SPAN_MAX { Err(BadArgument::boxed(word, "at most one hour")) } else { Ok(span) }
}

/// Parses a nonzero duration. A timer with a zero interval would fire endlessly.
pub(crate) fn interval(word: &str) -> Result<Duration, Box<dyn Error>> {
    let interval = span(word)?;
    if interval.is_zero() { Err(BadArgument::boxed(word, "a nonzero duration")) } else { Ok(interval) }
}

/// Parses a link such as `1-2`.
pub(crate) fn link(word: &str) -> Result<(NodeId, NodeId), Box<dyn Error>> {
    let (a, b) = word.split_once('-').ok_or_else(|| BadArgument::boxed(word, "a link such as 1-2"))?;
    Ok((node(a)?, node(b)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_and_links_are_read() {
        assert_eq!(span("150ms").unwrap(), Duration::from_millis(150));
        assert_eq!(span("2s").unwrap(), Duration::from_secs(2));
        assert!(span("2").is_err() && span("3601s").is_err() && interval("0ms").is_err());
        assert_eq!(link("1-2").unwrap(), (NodeId(1), NodeId(2)));
        assert_eq!(link("1").unwrap_err().to_string(), "invalid argument \"1\": expected a link such as 1-2");
    }
}
