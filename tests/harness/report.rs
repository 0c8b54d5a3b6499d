//! What the clients of one cluster saw in one round.

use std::collections::BTreeMap;
use std::fmt;

/// The place of a client whose only member has the fault.
pub const FAULTY_MEMBER: &str = "a faulty member";
/// The place of a client whose only member, in the mixed cluster, is an original with a fault.
/// Quorate cannot help that client.
pub const FAULTY_ORIGINAL: &str = "a faulty original";

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Outcome {
    LostWrite,
    /// A value that was not written, or not yet, or a write that was applied twice.
    WrongValue,
    /// A data directory does not verify, or a backup does not restore.
    CorruptFile,
    OrderViolation,
    /// A lease ended before its TTL, or never.
    WrongExpiry,
    TwoLockHolders,
    /// A session or a lease expired.
    Expiry,
    /// A watch ended, or the wait for a lock.
    EndedWatch,
    /// A client or the cluster made no progress for at least a minute after the repair.
    NoRecovery,
    /// A client that reaches all members could not write for a minute, although a majority was
    /// healthy.
    Outage,
    MemberExit,
    StaleCertificate,
}

impl Outcome {
    pub const ALL: [(Outcome, &str); 12] = [
        (Outcome::LostWrite, "lost writes"),
        (Outcome::WrongValue, "wrong values"),
        (Outcome::CorruptFile, "corrupt files"),
        (Outcome::OrderViolation, "order violations"),
        (Outcome::WrongExpiry, "leases that ended early or never"),
        (Outcome::TwoLockHolders, "two lock holders"),
        (Outcome::Expiry, "expired sessions and leases"),
        (Outcome::EndedWatch, "ended watches"),
        (Outcome::NoRecovery, "no recovery"),
        (Outcome::Outage, "outages of a healthy majority"),
        (Outcome::MemberExit, "members that exited"),
        (Outcome::StaleCertificate, "stale certificates"),
    ];

    pub fn parse(name: &str) -> Outcome {
        let found = Outcome::ALL.into_iter().find(|(outcome, _)| format!("{outcome:?}") == name);
        found.unwrap_or_else(|| panic!("unknown outcome {name:?}")).0
    }

    /// Whether no fault excuses this outcome. The others are lasting harm.
    pub fn breaks_guarantee(self) -> bool {
        self <= Outcome::TwoLockHolders
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Finding {
    pub outcome: Outcome,
    /// For harm, the kind of client and its place, in the same words on every cluster. For a broken
    /// guarantee, the evidence.
    pub subject: String,
}

#[derive(Clone, Default, PartialEq, Debug)]
pub struct Report {
    /// The number of acknowledged writes. Zero if the round was abandoned.
    pub writes: usize,
    /// The longest time between two acknowledgements of one writer.
    pub stall_ms: u64,
    /// How often each finding occurred.
    pub findings: BTreeMap<Finding, usize>,
    /// The error output of the clients that exited. Not encoded.
    pub client_log: String,
}

impl Finding {
    /// Adds the place where this was found.
    pub fn on(self, place: &str) -> Finding {
        Finding { subject: format!("{place}: {}", self.subject), ..self }
    }
}

impl Report {
    #[track_caller]
    pub fn assert_clean(&self) {
        assert!(self.writes > 0 && self.findings.is_empty(), "{self}");
    }

    pub fn add(&mut self, outcome: Outcome, subject: String) {
        *self.findings.entry(Finding { outcome, subject }).or_default() += 1;
    }

    pub fn encode(&self) -> String {
        let findings = self
            .findings
            .iter()
            .map(|(it, count)| (format!("{:?}", it.outcome), &it.subject, count));
        serde_json::to_string(&(self.writes, self.stall_ms, findings.collect::<Vec<_>>()))
            .expect("encode report")
    }

    pub fn decode(text: &str) -> Report {
        let (writes, stall_ms, findings): (_, _, Vec<(String, _, _)>) =
            serde_json::from_str(text).expect("decode report");
        let findings = findings.into_iter().map(|(name, subject, count)| {
            (Finding { outcome: Outcome::parse(&name), subject }, count)
        });
        Report { writes, stall_ms, findings: findings.collect(), client_log: String::new() }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:?} ({})", self.outcome, self.subject)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} writes, stall {:.1} s", self.writes, self.stall_ms as f64 / 1e3)?;
        self.findings
            .iter()
            .try_for_each(|(finding, count)| write!(formatter, "; {count} × {finding}"))
    }
}
