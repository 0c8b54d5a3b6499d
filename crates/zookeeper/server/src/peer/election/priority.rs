//! Carries a server's leader priority and its claim in the membership text of its notifications, as
//! a comment that Java ignores.

use replica::PriorityAnnouncement;

const PREFIX: &str = "#leaderPriority ";
/// A further word in the comment, which announces support for [`super::reports`].
const REPORTS: &str = "reports";

/// The comment comes first, because trailing comments hold the previous memberships.
pub(super) fn prepend(
    announcement: PriorityAnnouncement,
    claim: &str,
    membership: &[u8],
) -> Vec<u8> {
    [format!("{PREFIX}{announcement} {REPORTS} {claim}\n").as_bytes(), membership].concat()
}

/// Splits a text into the announcement, if it has one, and the membership.
pub(super) fn split(text: &[u8]) -> (Option<PriorityAnnouncement>, &[u8]) {
    let Some(rest) = text.strip_prefix(PREFIX.as_bytes()) else { return (None, text) };
    let mut parts = rest.splitn(2, |&byte| byte == b'\n');
    (parts.next().map(PriorityAnnouncement::parse), parts.next().unwrap_or_default())
}

pub(super) fn comment(text: &[u8]) -> Option<&[u8]> {
    text.strip_prefix(PREFIX.as_bytes())?.split(|&byte| byte == b'\n').next()
}

pub(super) fn supports_reports(text: &[u8]) -> bool {
    comment(text).is_some_and(|comment| {
        comment.split(|&byte| byte == b' ').any(|word| word == REPORTS.as_bytes())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::Memberships;
    use replica::LeaderPriority;

    #[test]
    fn announcement_does_not_change_the_membership() {
        let membership =
            &b"server.1=a:1:2:participant\nversion=0\n#quorate\n#earlier\n#server.2=b:1:2:participant\n#version=0"[..];
        let announcement =
            PriorityAnnouncement { priority: LeaderPriority::default(), reachable_voters: Some(3) };
        let text = prepend(announcement, "member=1 to=2", membership);
        assert_eq!(split(&text), (Some(announcement), membership));
        assert_eq!(split(membership), (None, membership));
        assert!(
            supports_reports(&text)
                && !supports_reports(membership)
                && !supports_reports(b"#leaderPriority 50\n")
        );
        assert_eq!(Memberships::decode(split(&text).1).len(), 2);
    }
}
