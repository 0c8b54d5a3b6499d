//! Extracts votes from the text of members' decisions.

use super::Vote;

/// How sentences of `raft::Decision` and `zab::Decision` begin that tell of a vote, what follows the candidate's id, and what was said.
const SENTENCES: [(&str, &str, bool); 7] = [
    ("voted for ", " in term ", true),
    ("would vote for ", " in term ", true),
    ("refused ", " the vote of term ", false),
    ("refused ", " the pre-vote of term ", false),
    ("keeps ", " waiting: ", false),
    (": votes for ", ", epoch ", true),
    ("", " is better than my ", true),
];

/// The candidate's id, and whether this sentence says yes or no to it. `None`: it tells of something else.
pub fn vote_in(sentence: &str) -> Option<(&str, bool)> {
    SENTENCES.iter().find_map(|&(before, behind, yes)| {
        let place = if before.starts_with(':') { sentence.find(before)? } else { 0 };
        let (candidate, _) = sentence[place..].strip_prefix(before)?.split_once(behind)?;
        let is_id = !candidate.is_empty() && candidate.bytes().all(|letter| letter.is_ascii_hexdigit());
        is_id.then_some((candidate, yes))
    })
}

impl Vote {
    /// So long it is shown.
    const SHOWN_MS: u64 = 5_000;

    /// Whether it is still to be shown.
    pub fn is_fresh(&self, now: u64) -> bool {
        self.at + Vote::SHOWN_MS > now
    }
}
