//! The result of probing a silent leader, recorded for operators who lack that leader's journal.

use journal::ProbeResult;
use std::fmt;
use std::time::Duration;

/// The result of probing a silent member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SilentLeaderDiagnosis {
    /// The process responded after this delay.
    Responded(Duration),
    /// The host accepted the connection, but the process did not respond.
    Unresponsive,
    /// The host accepts the connection. There is no way to check on that port whether the process responds.
    Connected,
    /// The connection was refused.
    Refused,
    /// The connection could not be established.
    Unreachable,
}

impl From<SilentLeaderDiagnosis> for ProbeResult {
    fn from(diagnosis: SilentLeaderDiagnosis) -> ProbeResult {
        match diagnosis {
            SilentLeaderDiagnosis::Responded(_) => ProbeResult::Responded,
            SilentLeaderDiagnosis::Unresponsive | SilentLeaderDiagnosis::Connected => ProbeResult::Connected,
            SilentLeaderDiagnosis::Refused => ProbeResult::Refused,
            SilentLeaderDiagnosis::Unreachable => ProbeResult::Unreachable,
        }
    }
}

impl fmt::Display for SilentLeaderDiagnosis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SilentLeaderDiagnosis::Responded(elapsed) => write!(f, "responded after {} ms", elapsed.as_millis()),
            SilentLeaderDiagnosis::Unresponsive => f.write_str("host accepts connections, but the process does not respond"),
            SilentLeaderDiagnosis::Connected => f.write_str("host accepts connections"),
            SilentLeaderDiagnosis::Refused => f.write_str("connection refused"),
            SilentLeaderDiagnosis::Unreachable => f.write_str("host unreachable"),
        }
    }
}
