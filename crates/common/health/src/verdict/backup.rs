//! The state of the continuous backup. The members take turns, so one that is up to date is enough.

use super::Judgement;
use crate::{BackupFacts, Kind, Member, Problem, Severity};

/// The lag at which the backup is a problem, in backup intervals.
const LAG_INTERVALS_MAX: u64 = 3;

impl Judgement<'_> {
    pub(super) fn check_backup(&mut self) {
        let Some(best) =
            self.backups().map(|(_, backup)| backup).min_by_key(|backup| backup.lag_ms)
        else {
            return;
        };
        let failing: Vec<&Member> = self
            .backups()
            .filter(|(_, backup)| backup.is_failing)
            .map(|(member, _)| member)
            .collect();
        let names = failing.iter().map(|member| self.name(member)).collect::<Vec<_>>().join(", ");
        let members: Vec<_> = failing.iter().map(|member| member.id.clone()).collect();

        // Without a leader, the members report a lag although nothing is committed.
        let may_lag = self.leader.is_some() || !members.is_empty();
        let is_behind =
            may_lag && best.lag_ms >= best.interval_ms.saturating_mul(LAG_INTERVALS_MAX);

        let mut add = |kind: Kind, text| {
            self.problems.push(Problem {
                kind,
                severity: Severity::Warning,
                members: members.clone(),
                text,
                manual: kind.manual(),
            });
        };
        if is_behind {
            add(
                Kind::BackupBehind,
                format!(
                    "the writes of the last {} cannot be restored from the archive",
                    duration(best.lag_ms)
                ),
            );
        }
        if !members.is_empty() {
            add(
                Kind::BackupFailing,
                format!("the backup fails on {names}; the log has the reason"),
            );
        }
    }

    /// The age of the newest archived write.
    pub(super) fn backup_age_ms(&self) -> Option<u64> {
        self.backups().filter_map(|(_, backup)| backup.newest_write_age_ms).min()
    }

    /// Omits a member that reports no lag but has lost the leader, because it may lack the latest
    /// writes.
    fn backups(&self) -> impl Iterator<Item = (&Member, BackupFacts)> {
        self.cluster.members.iter().filter_map(|member| {
            let facts = member.facts.as_ref()?;
            let backup = facts.backup.filter(|backup| {
                facts.leader.is_some() || self.leader.is_none() || backup.lag_ms > 0
            })?;
            Some((member, backup))
        })
    }
}

pub(super) fn duration(millis: u64) -> String {
    match millis / 1000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3600),
    }
}
