//! Wiped and rolled-back directories.

use consensus::{DirIds, NodeId};
use identity::{FirstStart, History, Identity, Lineage, Moves};

fn member(id: u64, dir_ids: &str) -> Identity {
    Identity {
        member: NodeId(id),
        history: History { dir_ids: DirIds::parse(dir_ids).unwrap(), ..History::default() },
        pod: None,
    }
}

#[test]
fn member_that_would_bootstrap_alone_has_no_peers() {
    assert_eq!(
        [1, 2].map(|founders| FirstStart::Bootstrap { founders }.may_have_peers()),
        [false, true]
    );
    assert!(FirstStart::Join.may_have_peers());
}

#[test]
fn bootstrap_tolerates_a_foreign_minority() {
    assert_eq!(
        [2, 3].map(|founders| FirstStart::Bootstrap { founders }.tolerates(1)),
        [false, true]
    );
    assert!(!FirstStart::Join.tolerates(1));
}

#[test]
fn committed_directory_takes_precedence_within_one_bootstrap() {
    let committed = DirIds::parse("4=d").unwrap();
    assert_eq!(member(1, "1=a,4=e").with_committed(&committed), member(1, "1=a,4=d"));
    assert_eq!(member(4, "1=a,4=e").with_committed(&committed), member(4, "1=a,4=e"));

    let is_displaced =
        |own| member(4, own).is_displaced(&member(1, "1=a,4=d"), &committed, |id| id == NodeId(1));
    assert_eq!(["1=a,4=e", "1=a,4=d", "1=b,4=e"].map(is_displaced), [true, false, false]);
}

#[test]
fn recovery_abandons_only_the_earlier_lineage_of_its_own_bootstrap() {
    let of = |lineage, id, dir_ids| {
        let mut identity = member(id, dir_ids);
        identity.history.lineage = Some(lineage);
        identity
    };
    let original = Lineage::new(1);
    let recovered = of(original.recovered_as(7), 1, "1=a,2=b");

    assert!(of(original, 2, "1=a,2=b").is_abandoned_for(&recovered));
    assert!(!recovered.is_abandoned_for(&of(original, 2, "1=a,2=b")));
    assert!(!of(original, 2, "2=c").is_abandoned_for(&recovered));
    assert!(!of(original.recovered_as(8), 2, "1=a,2=b").is_abandoned_for(&recovered));
}

#[test]
fn later_move_wins_and_exposes_the_copy_that_it_left_behind() {
    let mut first = Moves::default();
    first.record(1, "z:1".into());
    let mut second = first.clone();
    second.record(1, "a:1".into());

    assert!(
        Moves::default().is_behind(&first, 1)
            && first.is_behind(&second, 1)
            && !second.is_behind(&first, 1)
    );
    assert_eq!(
        [first.merge(&second, |_| true), second.merge(&first, |_| true)],
        [second.clone(), second]
    );
}
