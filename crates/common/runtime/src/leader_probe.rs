//! The result of probing a silent leader, recorded for operators who lack that leader's journal.

use journal::ProbeResult;
use std::fmt;
use std::time::Duration;

/// The result of probing a silent member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SilentLeaderDiagnosis {
    /// The process responded after this delay.
    Answers(Duration),
    /// The host accepted the connection, but the process did not respond.
    StandsStill,
    /// The host accepts the connection. There is no way to check on that port whether the process responds.
    Accepts,
    /// The connection was refused.
    Gone,
    /// The connection could not be established.
    Unreachable,
}

impl From<SilentLeaderDiagnosis> for ProbeResult {
    fn from(diagnosis: SilentLeaderDiagnosis) -> ProbeResult {
        match diagnosis {
            SilentLeaderDiagnosis::Answers(_) => ProbeResult::Responded,
            SilentLeaderDiagnosis::StandsStill | SilentLeaderDiagnosis::Accepts => ProbeResult::Connected,
            SilentLeaderDiagnosis::Gone => ProbeResult::Refused,
            SilentLeaderDiagnosis::Unreachable => ProbeResult::Unreachable,
        }
    }
}

impl fmt::Display for SilentLeaderDiagnosis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SilentLeaderDiagnosis::Answers(after) => write!(f, "responded after {} ms", after.as_millis()),
            SilentLeaderDiagnosis::StandsStill => f.write_str("host accepts connections, but the process does not respond"),
            SilentLeaderDiagnosis::Accepts => f.write_str("host accepts connections"),
            SilentLeaderDiagnosis::Gone => f.write_str("connection refused"),
            SilentLeaderDiagnosis::Unreachable => f.write_str("host unreachable"),
        }
    }
}
