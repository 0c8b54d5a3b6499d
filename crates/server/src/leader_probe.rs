//! What is found where a leader should be that says nothing: for people, who may not have that leader's own journal.

use std::fmt;
use std::time::Duration;

/// What was found where a silent member should be.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProbeResult {
    /// It answers, after so long.
    Answers(Duration),
    /// Its machine takes the connection, and nobody answers.
    StandsStill,
    /// Its machine takes the connection. Whether anybody answers cannot be asked there.
    Accepts,
    /// Nobody listens there.
    Gone,
    /// No connection comes about.
    Unreachable,
}

impl fmt::Display for ProbeResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ProbeResult::Answers(after) => write!(f, "it answered again after {} ms", after.as_millis()),
            ProbeResult::StandsStill => f.write_str("its machine takes connections, and its process answers nothing"),
            ProbeResult::Accepts => f.write_str("its machine takes connections"),
            ProbeResult::Gone => f.write_str("no process listens there"),
            ProbeResult::Unreachable => f.write_str("no connection comes about"),
        }
    }
}
