//! The result of probing a silent leader. It is for operators, who may not have that leader's own journal.

use journal::ProbeResult;
use std::fmt;
use std::time::Duration;

/// The result of probing a silent member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SilentLeaderDiagnosis {
    /// It answers, after so long.
    Answers(Duration),
    /// Its machine takes the connection, and nobody answers.
    StandsStill,
    /// The host accepts the connection. There is no way to check on that port whether the process responds.
    Accepts,
    /// Nobody listens there.
    Gone,
    /// No connection comes about.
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
            SilentLeaderDiagnosis::Answers(after) => write!(f, "it answered again after {} ms", after.as_millis()),
            SilentLeaderDiagnosis::StandsStill => f.write_str("its machine takes connections, and its process answers nothing"),
            SilentLeaderDiagnosis::Accepts => f.write_str("its machine takes connections"),
            SilentLeaderDiagnosis::Gone => f.write_str("no process listens there"),
            SilentLeaderDiagnosis::Unreachable => f.write_str("no connection comes about"),
        }
    }
}
