//! A verdict as text and as an exit code.

use crate::verdict::{latency, period};
use crate::{MemberState, MemberVerdict, Severity, Verdict};
use cli::table::Table;
use cli::units::size;

/// Help text of the `--check` option. The codes are those of Nagios plugins.
pub const CHECK_HELP: &str = "Exit with 0 if the cluster is healthy, 1 on a warning, 2 on a critical problem, 3 if its \
     state is unknown";
/// Exit code of `--check` if no member could be queried, or if a voter may be down unnoticed.
pub const EXIT_UNKNOWN: u8 = 3;

impl Verdict {
    /// The exit code of `--check`.
    pub fn exit_code(&self) -> u8 {
        let has_unknown_voter = self
            .members
            .iter()
            .any(|member| member.is_voter && member.state == MemberState::Unknown);
        match self.severity {
            Severity::Ok | Severity::Notice if has_unknown_voter || self.tolerates.is_none() => {
                EXIT_UNKNOWN
            }
            Severity::Ok | Severity::Notice => 0,
            Severity::Warning => 1,
            Severity::Critical => 2,
        }
    }

    /// The members' measurements, the headline and the problems, with control characters escaped.
    ///
    /// Scripts search the output of the status commands for roles, so the text for a healthy
    /// cluster names none.
    pub fn text(&self) -> String {
        let mut table = Table::new(&[
            "name",
            "state",
            "lag",
            "fsync",
            "round trip",
            "size",
            "disk free",
            "certificate",
        ]);
        self.members.iter().for_each(|member| {
            table.row(cells(member).map(|cell| cell.unwrap_or_else(|| "-".to_owned())))
        });
        let problems = self.problems.iter().flat_map(|problem| {
            [
                format!("  {:8}  {}", problem.severity.name(), problem.text),
                format!("  {:8}  see {}", "", problem.manual),
            ]
        });
        let unknown = self.unknown.iter().map(|text| format!("  {:8}  {text}", "unknown"));
        let lines =
            [String::new(), self.headline.clone()].into_iter().chain(problems).chain(unknown);
        lines.fold(table.text(), |text, line| text + &storage::escape_controls(&line, &[]) + "\n")
    }
}

fn cells(member: &MemberVerdict) -> [Option<String>; 8] {
    let state = match member.state {
        MemberState::Up => "up",
        MemberState::Repairing => "repairing",
        MemberState::Forgot => "forgot",
        MemberState::Diverged => "diverged",
        MemberState::Suspended => "suspended",
        MemberState::Stalled => "stalled",
        MemberState::Isolated => "isolated",
        MemberState::Down => "down",
        MemberState::Unknown => "unknown",
    };
    let quota = member.quota_bytes.map(|quota| format!(" of {}", size(quota))).unwrap_or_default();
    [
        Some(member.name.clone()),
        Some(if member.is_voter { state.to_owned() } else { format!("{state}, no vote") }),
        member.lag.map(|lag| lag.to_string()),
        member.fsync_us.map(latency),
        member.round_trip_us.map(latency),
        member.size_bytes.map(|bytes| size(bytes) + &quota),
        member.disk_free_bytes.map(size),
        member
            .certificate_seconds
            .map(|seconds| seconds.try_into().map_or_else(|_| "expired".to_owned(), period)),
    ]
}
