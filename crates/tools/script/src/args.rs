//! Parses a command's arguments into typed values.

use crate::command::{Argument, Command};
use consensus::NodeId;
use core::fmt;
use core::time::Duration;
use std::collections::VecDeque;
use std::error::Error;
use std::str::FromStr;

/// Maximum value of a duration argument.
const DURATION_MAX: Duration = Duration::from_secs(3600);

/// A command's unconsumed arguments.
pub struct Args<'a> {
    positional: VecDeque<&'a str>,
    keys: VecDeque<(&'a str, &'a str)>,
}

/// An invalid or missing argument.
#[derive(Debug)]
pub struct BadArgument {
    given: String,
    expected: &'static str,
}

impl fmt::Display for BadArgument {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "invalid argument {:?}: expected {}", self.given, self.expected)
    }
}

impl Error for BadArgument {}

impl BadArgument {
    pub(crate) fn boxed(given: &str, expected: &'static str) -> Box<dyn Error> {
        Box::new(BadArgument { given: given.into(), expected })
    }
}

impl<'a> Args<'a> {
    pub(crate) fn of(command: &'a Command) -> Args<'a> {
        let mut args = Args { positional: VecDeque::new(), keys: VecDeque::new() };
        for argument in &command.arguments {
            match argument {
                Argument::Positional(arg) => args.positional.push_back(arg),
                Argument::KeyValue(key, value) => args.keys.push_back((key, value)),
            }
        }
        args
    }

    /// Takes the next positional argument, if any.
    pub fn next_positional(&mut self) -> Option<&'a str> {
        self.positional.pop_front()
    }

    /// Takes the next positional argument, or fails if there is none.
    pub fn required(&mut self, expected: &'static str) -> Result<&'a str, Box<dyn Error>> {
        self.next_positional().ok_or_else(|| BadArgument::boxed("", expected))
    }

    /// Parses the next positional argument as a member id.
    pub fn node(&mut self) -> Result<NodeId, Box<dyn Error>> {
        node(self.required("a member id")?)
    }

    /// Parses all remaining positional arguments as member ids.
    pub fn nodes(&mut self) -> Result<Vec<NodeId>, Box<dyn Error>> {
        core::iter::from_fn(|| self.next_positional()).map(node).collect()
    }

    /// Parses the next positional argument as a duration.
    pub fn duration(&mut self) -> Result<Duration, Box<dyn Error>> {
        duration(self.required("a duration such as 150ms or 2s")?)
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
    pub fn finish(self) -> Result<(), Box<dyn Error>> {
        let key = self.keys.front().map(|(key, value)| format!("{key}={value}"));
        match self.positional.front().map(|arg| (*arg).to_owned()).or(key) {
            Some(extra) => Err(BadArgument::boxed(&extra, "no further arguments")),
            None => Ok(()),
        }
    }
}

/// Parses a member id.
pub(crate) fn node(arg: &str) -> Result<NodeId, Box<dyn Error>> {
    arg.parse().map(NodeId).map_err(|_| BadArgument::boxed(arg, "a member id"))
}

pub(crate) fn number<T: FromStr>(arg: &str) -> Result<T, Box<dyn Error>> {
    arg.parse().map_err(|_| BadArgument::boxed(arg, "a number"))
}

/// Parses `on` or `off`.
pub(crate) fn switch(arg: &str) -> Result<bool, Box<dyn Error>> {
    match arg {
        "on" => Ok(true),
        "off" => Ok(false),
        _ => Err(BadArgument::boxed(arg, "on or off")),
    }
}

/// Parses a duration such as `150ms` or `2s`. The maximum of one hour exceeds every protocol
/// timeout.
pub(crate) fn duration(arg: &str) -> Result<Duration, Box<dyn Error>> {
    let invalid = || BadArgument::boxed(arg, "a duration such as 150ms or 2s");
    let (digits, unit) = match arg.strip_suffix("ms") {
        Some(digits) => (digits, Duration::from_millis(1)),
        None => (arg.strip_suffix('s').ok_or_else(invalid)?, Duration::from_secs(1)),
    };
    let duration = unit * digits.parse::<u32>().map_err(|_| invalid())?;
    if duration > DURATION_MAX {
        Err(BadArgument::boxed(arg, "at most one hour"))
    } else {
        Ok(duration)
    }
}

/// Parses a nonzero duration. A timer with a zero interval would fire endlessly.
pub(crate) fn interval(arg: &str) -> Result<Duration, Box<dyn Error>> {
    let interval = duration(arg)?;
    if interval.is_zero() {
        Err(BadArgument::boxed(arg, "a nonzero duration"))
    } else {
        Ok(interval)
    }
}

/// Parses a link such as `1-2`.
pub(crate) fn link(arg: &str) -> Result<(NodeId, NodeId), Box<dyn Error>> {
    let (a, b) =
        arg.split_once('-').ok_or_else(|| BadArgument::boxed(arg, "a link such as 1-2"))?;
    Ok((node(a)?, node(b)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_durations_and_links() {
        assert_eq!(duration("150ms").unwrap(), Duration::from_millis(150));
        assert_eq!(duration("2s").unwrap(), Duration::from_secs(2));
        assert!(duration("2").is_err() && duration("3601s").is_err() && interval("0ms").is_err());
        assert_eq!(link("1-2").unwrap(), (NodeId(1), NodeId(2)));
        assert_eq!(
            link("1").unwrap_err().to_string(),
            "invalid argument \"1\": expected a link such as 1-2"
        );
    }
}
