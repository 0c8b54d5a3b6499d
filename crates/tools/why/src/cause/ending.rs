//! The end of a leader period, and the journal entries about it.

use super::super::journals::{Entry, Journals};
use super::super::leader_period::LeaderPeriod;
use super::super::span_of;
use super::LeadershipLossCause;
use jiff::{SignedDuration, Timestamp};
use std::collections::BTreeSet;

/// Attempts to replace a leader that follow each other so closely belong together.
const PAUSE: SignedDuration = SignedDuration::from_secs(15);
/// Members notice the same thing one after the other.
pub(super) const SOON: SignedDuration = SignedDuration::from_millis(300);

/// What is written about a leader that says nothing …
pub(super) const SILENCE: [&str; 2] = ["no heartbeat from {} for ", "left {}: heard nothing for "];
/// … and about one whose process is gone.
pub(super) const GONE: [&str; 4] = [
    "its link to {} was refused",
    "misses {}: no process listens there",
    "left {}: no process listens there",
    "left {}: its quorum link is gone",
];
/// The same, where it is sure that no process is there.
pub(super) const REFUSED: [&str; 2] = ["left {}: no process listens there", "looked for {}: no process listens there"];
/// What a leader writes that goes.
const GOES: [&str; 7] = [
    "stepped down",
    "hands leadership to",
    "hands over",
    "stopped leading",
    "was told to stop",
    "was asked to hand leadership",
    "stopped by itself",
];

/// The end of a leader period.
pub(super) struct LeadershipEndEvidence<'a> {
    pub(super) journals: &'a Journals,
    pub(super) ended: &'a LeaderPeriod,
    pub(super) next: Option<&'a LeaderPeriod>,
    /// The first sign of it …
    pub(super) begun: Timestamp,
    /// … and when the cluster had a leader again.
    pub(super) until: Timestamp,
    /// The leader's entries from then on, and the other members' entries until there was a leader again.
    pub(super) own: Vec<&'a Entry>,
    pub(super) others: Vec<&'a Entry>,
}

impl<'a> LeadershipEndEvidence<'a> {
    pub(super) fn find(
        journals: &'a Journals,
        ended: &'a LeaderPeriod,
        next: Option<&'a LeaderPeriod>,
    ) -> Option<LeadershipEndEvidence<'a>> {
        let until = next.map_or(Timestamp::MAX, |next| next.at);
        let entries = || journals.between(ended.at, until).rev();
        let earliest =
            |later: Timestamp, earlier: Timestamp| if later.duration_since(earlier) <= PAUSE { earlier } else { later };
        let signs = entries().filter(|entry| is_sign(entry, ended)).map(|entry| entry.at).reduce(earliest);
        // Members that begin anew may be the first that is known of it, and the next leader's election the last.
        let begun = signs.or_else(|| entries().filter(|entry| entry.is_first).map(|entry| entry.at).reduce(earliest));
        let begun = begun.or(next.map(|next| next.at))?;
        let (own, others) = journals
            .between(ended.at.max(begun - SOON), Timestamp::MAX)
            .partition::<Vec<_>, _>(|entry| entry.member == ended.leader);
        let others = others.into_iter().filter(|entry| entry.at <= until).collect();
        Some(LeadershipEndEvidence { journals, ended, next, begun, until, own, others })
    }

    /// Whether the leader is gone though nobody followed it. One member that lost sight of it for a moment proves nothing.
    pub(super) fn is_sure(&self) -> bool {
        let name = self.name();
        let again = [format!("joins {name}:"), format!("follows {name} in ")];
        let last = self.others.iter().rposition(|entry| again.iter().any(|words| entry.text.starts_with(words)));
        let since: Vec<&&Entry> = self.others.iter().skip(last.map_or(0, |last| last + 1)).collect();
        let told = |words: &[&str]| {
            since.iter().filter(|entry| words.iter().any(|words| entry.text.contains(&words.replace("{}", name)))).count()
        };
        self.own.iter().any(|entry| is_sign(entry, self.ended)) || told(&GONE) > 0 || told(&SILENCE) > 2
    }

    /// How others name the leader in what they write.
    pub(super) fn name(&self) -> &'a str {
        self.ended.leader.trim_start_matches("server ")
    }

    pub(super) fn cause(&self, sentence: String, advice: Option<String>) -> LeadershipLossCause {
        LeadershipLossCause { sentence, advice, from: Some(self.silent_since().unwrap_or(self.begun)), begun: self.begun }
    }

    /// The leader's first entry with these words before the next leader took over, and the text after the words.
    pub(super) fn own(&self, words: &str) -> Option<(&'a Entry, &'a str)> {
        self.own.iter().take_while(|entry| entry.at <= self.until).find_map(|entry| Some((*entry, after(entry, words)?)))
    }

    /// The first thing that the others wrote about the leader with one of these words.
    pub(super) fn others(&self, words: &[&str]) -> Option<(&'a Entry, &'a str)> {
        let words: Vec<String> = words.iter().map(|words| words.replace("{}", self.name())).collect();
        self.others.iter().find_map(|entry| Some((*entry, words.iter().find_map(|words| after(entry, words))?)))
    }

    /// Since when the others had heard nothing.
    pub(super) fn silent_since(&self) -> Option<Timestamp> {
        let (entry, lasted) = self.others(&SILENCE)?;
        Some(entry.at - span_of(lasted)?)
    }

    /// When the leader's process began anew, if it did.
    pub(super) fn back(&self) -> Option<Timestamp> {
        self.own.iter().find(|entry| entry.is_first).map(|entry| entry.at)
    }

    /// Whether that process wrote anything more.
    pub(super) fn lived(&self) -> bool {
        let more = self.own.iter().find(|entry| entry.at > self.begun);
        more.is_some_and(|entry| !entry.is_first && !entry.text.starts_with("did not start"))
    }

    /// Members that restarted before there was a new leader. One that followed the old leader after its restart was back earlier, and is left out.
    pub(super) fn others_back(&self) -> Vec<&'a str> {
        let follows = format!("follows {} in ", self.name());
        let followed = |first: &Entry| {
            let then = self.others.iter().filter(|entry| entry.member == first.member && entry.at >= first.at);
            then.take_while(|entry| entry.at <= self.begun).any(|entry| entry.text.starts_with(&follows))
        };
        let back = self.others.iter().filter(|entry| entry.is_first && !followed(entry)).map(|entry| entry.member.as_str());
        back.collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Members that went on while the leader lost its place.
    pub(super) fn others_there(&self) -> BTreeSet<&'a str> {
        let mut seen = BTreeSet::new();
        let first = self.others.iter().filter(|entry| entry.at >= self.begun && seen.insert(entry.member.as_str()));
        first
            .filter(|entry| !entry.is_first && !entry.text.starts_with("did not start"))
            .map(|entry| entry.member.as_str())
            .collect()
    }
}

/// Whether this entry is a sign that the leader was about to lose leadership.
fn is_sign(entry: &Entry, ended: &LeaderPeriod) -> bool {
    if entry.member == ended.leader {
        return GOES.iter().any(|words| entry.text.starts_with(words));
    }
    let name = ended.leader.trim_start_matches("server ");
    let about = |words: &&str| entry.text.contains(&words.replace("{}", name));
    GONE.iter().chain(&SILENCE).any(about) || entry.text.ends_with(&format!("{name} hands leadership over"))
}

pub(super) fn after<'a>(entry: &'a Entry, words: &str) -> Option<&'a str> {
    Some(&entry.text[entry.text.find(words)? + words.len()..])
}
