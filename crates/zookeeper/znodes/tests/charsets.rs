//! Java 17 in the POSIX locale replaces the non-ASCII characters of a path in the tree digest.

use crate::support::{Leader, create, delete, set, snapshot};
use consensus::StateMachine;
use znodes::{Charset, Settings, Tree};

const BOTH_WAYS: [(Charset, Charset); 2] =
    [(Charset::Ascii, Charset::Utf8), (Charset::Utf8, Charset::Ascii)];

fn settings(charset: Charset) -> Settings {
    Settings { charset, ..Settings::default() }
}

fn leader_with(charset: Charset, path: &str) -> Leader {
    let mut leader = Leader::new(settings(charset));
    leader.execute(create(path, "data")).unwrap();
    leader
}

#[test]
fn ascii_digest_has_a_question_mark_per_character() {
    assert_eq!(
        leader_with(Charset::Ascii, "/größe€").tree.digest(),
        leader_with(Charset::Utf8, "/gr??e?").tree.digest()
    );
}

#[test]
fn follower_adopts_the_charset_of_its_leader_and_keeps_it() {
    for (theirs, ours) in BOTH_WAYS {
        let mut leader = leader_with(theirs, "/größe");
        let mut follower = Tree::new(settings(ours));
        for txn in &leader.log {
            follower.apply(txn.header.position, txn.clone(), &mut Vec::new()).unwrap();
        }

        let mut successor = Leader::with(follower);
        for write in [create("/größe/ä", ""), set("/größe", "other", -1), delete("/größe/ä", -1)]
        {
            successor.execute(write).unwrap();
            leader.apply(successor.log.last().unwrap().clone()).unwrap();
        }
        assert_eq!(
            (leader.tree.digest_mismatches(), successor.tree.digest_mismatches()),
            ((0, None), (0, None))
        );
        assert_eq!(successor.tree.digest(), leader.tree.digest());
    }
}

#[test]
fn restored_tree_adopts_the_charset_of_its_snapshot() {
    for (theirs, ours) in BOTH_WAYS {
        let mut leader = leader_with(theirs, "/größe");
        let restored =
            Tree::restore_with(settings(ours), &mut snapshot(&mut leader.tree, 100).into_iter())
                .unwrap();
        assert_eq!(
            (restored.digest(), restored.digest_mismatches()),
            (leader.tree.digest(), (0, None))
        );
    }
}

#[test]
fn digest_that_matches_neither_charset_is_a_mismatch() {
    let mut encoded = snapshot(&mut leader_with(Charset::Ascii, "/größe").tree, 100).concat();
    *encoded.last_mut().unwrap() ^= 1;
    let restored =
        Tree::restore_with(Settings::default(), &mut [encoded.into()].into_iter()).unwrap();
    assert_eq!(
        (restored.digest_mismatches().0, restored.digest()),
        (1, leader_with(Charset::Utf8, "/größe").tree.digest())
    );
}
