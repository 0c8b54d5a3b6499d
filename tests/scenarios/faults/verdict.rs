//! Decides from the reports whether Quorate passes.
//!
//! A broken guarantee fails at once, whatever the original does. Harm fails if it recurs under a
//! fault that never causes it on the original. Much harm depends on a race or on a busy machine, so
//! a fault with such harm is repeated.
//!
//! A lost write, a wrong value, an order violation and a second lock holder are broken guarantees.
//! An expired session is harm. Stalls are only reported. Three cases do not fail the run:
//!
//! - In the mixed cluster, the client's own member is an original and has the fault.
//! - In the mixed cluster, Curator loses its session in an outage of over 16 s that the original
//!   has too. Quorate could prevent that only by risking two lock holders.
//! - The client of an isolated member loses its session, and keeps it on the original only because
//!   no leader exists to expire it.

use super::side::Side;
use crate::harness::report::{FAULTY_MEMBER, FAULTY_ORIGINAL, Finding, Outcome, Report};
use crate::harness::{Fault, Round};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The number of rounds with the same harm that fails the run. Harm that is equally likely on the
/// original gets that far in less than 1% of a fault's repetitions.
const CONFIRMATIONS: usize = 4;
/// The number of rounds without the harm that ends the repetitions.
const MISSES_MAX: usize = 2;
const SESSION_SECONDS: u64 = 10;
/// Curator gives up a 10 s session after this time without a response: the read timeout, and then
/// the session timeout.
const CURATOR_PATIENCE_MS: u64 = 16_000;

/// One round on all three clusters.
pub struct Comparison {
    pub fault: Round,
    /// Indexed by [`Side`].
    pub reports: [Report; 3],
}

#[derive(Default)]
pub struct Verdict {
    pub failures: Vec<String>,
    /// Harm that the original spared, and that did not recur often enough.
    pub unconfirmed: Vec<String>,
}

pub fn judge(rounds: &[Comparison]) -> Verdict {
    let mut verdict = Verdict::default();
    for ((fault, side, finding), numbers) in suspects(rounds) {
        let is_failure = finding.outcome.breaks_guarantee() || numbers.len() >= CONFIRMATIONS;
        let list = if is_failure { &mut verdict.failures } else { &mut verdict.unconfirmed };
        list.push(format!("{fault} on the {} cluster, rounds {numbers:?}: {finding}", side.name()));
    }
    // Otherwise a fault that cannot be injected, or clients that cannot start, would pass.
    for fault in faults(rounds) {
        if rounds
            .iter()
            .filter(|round| round.fault == fault)
            .all(|round| !round.is_complete(Side::Original) && !round.is_complete(Side::Quorate))
        {
            verdict
                .failures
                .push(format!("{fault}: neither Quorate nor the original completed a round"));
        }
    }
    verdict
}

/// Whether to repeat the fault of the rounds from `first` on. Each repetition also gives the
/// original a chance to show the harm.
pub fn needs_repetition(rounds: &[Comparison], first: usize) -> bool {
    let attempts = &rounds[first..];
    let is_undecided = |finding: &Finding, numbers: &[usize]| {
        let hits = numbers.iter().filter(|&&number| number >= first).count();
        !finding.outcome.breaks_guarantee()
            && hits > 0
            && numbers.len() < CONFIRMATIONS
            && attempts.len() - hits < MISSES_MAX
    };
    suspects(rounds).iter().any(|((_, _, finding), numbers)| is_undecided(finding, numbers))
        || (attempts.len() < MISSES_MAX
            && !attempts.iter().any(|round| round.is_complete(Side::Original)))
}

/// Returns the findings that the original does not excuse, with the numbers of their rounds.
fn suspects(rounds: &[Comparison]) -> BTreeMap<(Round, Side, &Finding), Vec<usize>> {
    let on_original: BTreeSet<(Round, &Finding)> = rounds
        .iter()
        .flat_map(|round| round.findings(Side::Original).map(|finding| (round.fault, finding)))
        .collect();
    let mut suspects: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    for (number, round) in rounds.iter().enumerate() {
        // An abandoned round does not show that the original spares anybody.
        let is_comparable = round.is_complete(Side::Original);
        for side in [Side::Quorate, Side::Mixed] {
            for finding in round.findings(side) {
                let is_excused = on_original.contains(&(round.fault, finding))
                    || finding.subject.ends_with(FAULTY_ORIGINAL)
                    || round.is_unavoidable(side, finding)
                    || round.is_expiry_due(side, finding);
                if finding.outcome.breaks_guarantee() || (is_comparable && !is_excused) {
                    suspects.entry((round.fault, side, finding)).or_default().push(number);
                }
            }
        }
    }
    suspects
}

/// Formats the totals of each outcome, and the longest stall under each fault.
pub fn table(rounds: &[Comparison]) -> String {
    let row = |title: &str, [a, b, c]: [String; 3]| format!("{title:60}{a:>10}{b:>10}{c:>10}\n");
    let totals = |value: &dyn Fn(&Report) -> usize| {
        Side::ALL.map(|side| {
            rounds
                .iter()
                .map(|round| value(&round.reports[side as usize]))
                .sum::<usize>()
                .to_string()
        })
    };
    let mut text = row("", Side::ALL.map(|side| side.name().to_owned()))
        + &row("acknowledged writes", totals(&|it| it.writes));
    // The comparison checks neither of these, so a count of zero would mean nothing.
    let unchecked = [Outcome::Outage, Outcome::CorruptFile];
    for (outcome, title) in
        Outcome::ALL.into_iter().filter(|(outcome, _)| !unchecked.contains(outcome))
    {
        text += &row(
            title,
            totals(&|report| {
                report.findings.iter().filter(|it| it.0.outcome == outcome).map(|it| it.1).sum()
            }),
        );
    }
    text += "longest stall of a writer, in seconds\n";
    for fault in faults(rounds) {
        let longest = |side| {
            rounds
                .iter()
                .filter(|it| it.fault == fault)
                .map(|it| it.reports[side as usize].stall_ms)
                .max()
        };
        text +=
            &row(&format!("  {fault}"), Side::ALL.map(|side| seconds(longest(side).unwrap_or(0))));
    }
    text
}

fn faults(rounds: &[Comparison]) -> BTreeSet<Round> {
    rounds.iter().map(|round| round.fault).collect()
}

fn seconds(milliseconds: u64) -> String {
    format!("{:.1}", milliseconds as f64 / 1e3)
}

impl Comparison {
    fn is_complete(&self, side: Side) -> bool {
        self.reports[side as usize].writes > 0
    }

    /// A Java follower with TLS keeps answering pings for 10 s after it has left a silent leader,
    /// and delays the election as long. Beside it, Quorate could keep Curator's sessions only by
    /// answering too, which risks two lock holders.
    fn is_unavoidable(&self, side: Side, finding: &Finding) -> bool {
        let outlasts_curator =
            |side: Side| self.reports[side as usize].stall_ms > CURATOR_PATIENCE_MS;
        let is_curator_expiry =
            finding.outcome == Outcome::Expiry && finding.subject.starts_with("Curator");
        side == Side::Mixed
            && is_curator_expiry
            && outlasts_curator(Side::Mixed)
            && outlasts_curator(Side::Original)
    }

    /// A client that knows only a member without peers must lose its session, or its locks would
    /// never be released. The original spares it only if it has no leader for the whole fault.
    fn is_expiry_due(&self, side: Side, finding: &Finding) -> bool {
        let Round { fault, seconds, .. } = self.fault;
        let is_cut_off = matches!(fault, Fault::Drop(_)) && seconds > SESSION_SECONDS;
        let has_outage = |side: Side| self.reports[side as usize].stall_ms > seconds * 1000;
        let is_pinned_expiry =
            finding.outcome == Outcome::Expiry && finding.subject.ends_with(FAULTY_MEMBER);
        is_cut_off && is_pinned_expiry && has_outage(Side::Original) && !has_outage(side)
    }

    fn findings(&self, side: Side) -> impl Iterator<Item = &Finding> {
        self.reports[side as usize].findings.keys()
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", self.fault)?;
        for (side, report) in Side::ALL.iter().zip(&self.reports) {
            write!(formatter, "\n    {:8} {report}", side.name())?;
        }
        Ok(())
    }
}

mod tests {
    use super::super::schedule::FAULTS;
    use super::*;
    use Outcome::{Expiry, LostWrite};
    use Side::{Mixed, Original, Quorate};

    fn round(fault: usize, findings: &[(Side, Outcome, &str)]) -> Comparison {
        let mut reports = Side::ALL.map(|_| Report { writes: 1, ..Report::default() });
        findings.iter().for_each(|&(side, outcome, subject)| {
            reports[side as usize].add(outcome, subject.to_owned())
        });
        Comparison { fault: FAULTS[fault], reports }
    }

    fn harm(side: Side) -> Comparison {
        round(0, &[(side, Expiry, "lock")])
    }

    fn fails(rounds: &[Comparison]) -> bool {
        !judge(rounds).failures.is_empty()
    }

    #[test]
    fn broken_guarantee_fails_at_once_except_on_the_original() {
        assert!(fails(&[round(0, &[(Quorate, LostWrite, "a"), (Original, LostWrite, "a")])]));
        assert!(fails(&[round(0, &[(Mixed, LostWrite, "a")])]));
        assert!(!fails(&[round(0, &[(Original, LostWrite, "a")])]));
    }

    #[test]
    fn harm_fails_only_if_it_recurs() {
        let verdict = judge(&[Quorate; CONFIRMATIONS - 1].map(harm));
        assert_eq!((verdict.failures.len(), verdict.unconfirmed.len()), (0, 1));
        assert!(fails(&[Quorate; CONFIRMATIONS].map(harm)));
        assert!(fails(&[Mixed; CONFIRMATIONS].map(harm)));
    }

    #[test]
    fn original_excuses_only_the_same_harm_under_the_same_fault() {
        let fails_beside = |other| {
            fails(
                &[Quorate; CONFIRMATIONS].map(harm).into_iter().chain([other]).collect::<Vec<_>>(),
            )
        };
        assert!(!fails_beside(harm(Original)));
        assert!(fails_beside(round(1, &[(Original, Expiry, "lock")])));
        assert!(fails_beside(round(0, &[(Original, Expiry, "pipeline")])));
    }

    #[test]
    fn curator_is_excused_only_beside_java_and_in_an_outage_that_java_shares() {
        let fails_after = |side, stalls: [u64; 3]| {
            let mut rounds =
                [side; CONFIRMATIONS].map(|side| round(0, &[(side, Expiry, "Curator holder")]));
            for (report, stall) in
                rounds.iter_mut().flat_map(|round| round.reports.iter_mut().zip(stalls))
            {
                report.stall_ms = stall;
            }
            fails(&rounds)
        };
        assert!(!fails_after(Mixed, [0, 20_000, 20_000]));
        assert!(fails_after(Mixed, [0, 10_000, 20_000]) && fails_after(Quorate, [20_000; 3]));
    }

    #[test]
    fn expiry_at_a_partitioned_member_is_excused_only_if_the_original_had_no_leader() {
        let fails_after = |name: &str, subject, stalls: [u64; 3]| {
            let fault =
                FAULTS.iter().position(|fault| fault.to_string().starts_with(name)).unwrap();
            let mut rounds =
                [(); CONFIRMATIONS].map(|()| round(fault, &[(Quorate, Expiry, subject)]));
            for (report, stall) in
                rounds.iter_mut().flat_map(|round| round.reports.iter_mut().zip(stalls))
            {
                report.stall_ms = stall;
            }
            fails(&rounds)
        };
        assert!(!fails_after("Partition/Leader/20s", FAULTY_MEMBER, [5_000, 23_000, 0]));
        assert!(fails_after("Partition/Leader/20s", FAULTY_MEMBER, [5_000, 11_000, 0]));
        assert!(fails_after("Partition/Leader/20s", FAULTY_MEMBER, [23_000; 3]));
        assert!(fails_after("Partition/Leader/20s", "a healthy member", [5_000, 23_000, 0]));
        assert!(fails_after("Partition/Leader/3s", FAULTY_MEMBER, [0, 23_000, 0]));
    }

    #[test]
    fn harm_is_repeated_until_it_is_confirmed_excused_or_gone() {
        assert!(needs_repetition(&[harm(Quorate), round(0, &[])], 0));
        assert!(!needs_repetition(&[Quorate; CONFIRMATIONS].map(harm), 0));
        assert!(!needs_repetition(&[harm(Original), harm(Quorate)], 1));
        assert!(!needs_repetition(&[harm(Quorate), round(0, &[]), round(0, &[])], 0));
        assert!(!needs_repetition(&[harm(Quorate), round(1, &[])], 1));
    }

    #[test]
    fn fault_that_no_cluster_completes_is_repeated_and_fails() {
        let abandoned = || Comparison { fault: FAULTS[0], reports: Default::default() };
        assert!(needs_repetition(&[abandoned()], 0));
        assert!(fails(&[abandoned(), abandoned(), round(1, &[])]));
        assert!(!fails(&[abandoned(), round(0, &[])]));
    }
}
