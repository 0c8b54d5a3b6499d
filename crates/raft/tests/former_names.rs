//! Programs that were written against earlier names of public items still compile.

#![allow(deprecated)]

use consensus::{AddressProbeResult, Configuration, DirId, DirIds, GatherBuffer, Instant, NodeId};
use raft::{Progress, Raft, ReplicationMode, VoteRejection};
use std::any::TypeId;

#[test]
fn former_names_are_the_same_types() {
    assert_eq!(TypeId::of::<consensus::Home>(), TypeId::of::<consensus::AddressProbe>());
    assert_eq!(TypeId::of::<consensus::Difference>(), TypeId::of::<consensus::DirIdMismatch>());
    assert_eq!(TypeId::of::<consensus::Link>(), TypeId::of::<consensus::LinkKind>());
    assert_eq!(TypeId::of::<consensus::LongQuery>(), TypeId::of::<consensus::LongQueryId>());
    assert_eq!(TypeId::of::<consensus::AddressProbe>(), TypeId::of::<consensus::AddressProbeResult>());
    assert_eq!(TypeId::of::<consensus::Reader>(), TypeId::of::<consensus::FetchRecipient>());
    assert_eq!(TypeId::of::<consensus::How>(), TypeId::of::<consensus::LinkLoss>());
    assert_eq!(TypeId::of::<consensus::Note>(), TypeId::of::<consensus::SideMessage>());
    assert_eq!(TypeId::of::<consensus::SessionNote>(), TypeId::of::<consensus::SessionMessage>());
    assert_eq!(TypeId::of::<consensus::Tally>(), TypeId::of::<consensus::VoteResult>());
    assert_eq!(TypeId::of::<consensus::Wall>(), TypeId::of::<consensus::WallTime>());
    assert_eq!(TypeId::of::<consensus::Birth>(), TypeId::of::<consensus::DirId>());
    assert_eq!(TypeId::of::<consensus::BirthMismatch>(), TypeId::of::<consensus::DirIdMismatch>());
    assert_eq!(TypeId::of::<consensus::Births>(), TypeId::of::<consensus::DirIds>());
    assert_eq!(TypeId::of::<consensus::Chance>(), TypeId::of::<consensus::Rng>());
    assert_eq!(TypeId::of::<consensus::Promise>(), TypeId::of::<consensus::HardState>());
    assert_eq!(TypeId::of::<raft::Why>(), TypeId::of::<raft::CampaignReason>());
    assert_eq!(TypeId::of::<raft::Unfit>(), TypeId::of::<raft::Ineligibility>());
    assert_eq!(TypeId::of::<raft::Pace>(), TypeId::of::<raft::ReplicationMode>());
    assert_eq!(TypeId::of::<raft::Downfall>(), TypeId::of::<raft::StepDownReason>());
    assert_eq!(TypeId::of::<raft::Ballot>(), TypeId::of::<raft::VoteKind>());
    assert_eq!(TypeId::of::<raft::Refusal>(), TypeId::of::<raft::VoteRejection>());
}

#[test]
fn former_methods_still_exist() {
    let (member, dir_id) = (NodeId(1), DirId::new(7).unwrap());
    let dir_ids = DirIds::of(member, dir_id);
    assert_eq!(DirIds::default().reborn(member, dir_id), dir_ids);
    assert_eq!(DirIds::default().meet(&dir_ids), DirIds::default().merge(&dir_ids));
    assert_eq!(dir_ids.among(|id| id != member), DirIds::default());
    assert_eq!([7, 8].map(|caller| AddressProbeResult::Process(7).is(caller)), [true, false]);
    assert_eq!(Configuration::of([1, 2, 3].map(NodeId)).reached(|id| id.0), Some(2));

    let _: fn(&mut Raft, NodeId, bool) = Raft::set_fit_to_lead;
    let _: fn(&mut GatherBuffer) -> &mut Vec<u8> = GatherBuffer::own;
    let _: fn(GatherBuffer) -> Vec<bytes::Bytes> = GatherBuffer::into_pieces;
    let _: fn(&Progress) -> ReplicationMode = Progress::pace;
    let _: fn(&Progress) -> Option<Instant> = Progress::heard;
}

/// An expectation that is not met fails the lints.
#[test]
fn former_struct_names_warn() {
    #[expect(deprecated)]
    let _: Option<consensus::Birth> = None;
    #[expect(deprecated)]
    let _: Option<consensus::BirthMismatch> = None;
    #[expect(deprecated)]
    let _: Option<consensus::Births> = None;
    #[expect(deprecated)]
    let _: Option<consensus::Chance> = None;
    #[expect(deprecated)]
    let _: Option<consensus::Difference> = None;
    #[expect(deprecated)]
    let _: Option<consensus::LongQuery> = None;
    #[expect(deprecated)]
    let _: Option<consensus::Promise> = None;
    #[expect(deprecated)]
    let _: Option<consensus::Wall> = None;
}

#[test]
fn former_tuple_names_construct_and_match() {
    use consensus::{LongQuery, Wall};
    let (LongQuery(id), Wall(time)) = (LongQuery(7), Wall(std::time::Duration::MAX));
    assert_eq!((id, time), (7, std::time::Duration::MAX));
}

/// Only a variant can be imported, so these names cannot become associated constants.
#[test]
fn released_variants_keep_their_names() {
    use consensus::AddressProbeResult::Nobody;
    use consensus::SessionNote::Touched;
    use raft::{Decision::Nonsense, VoteRejection::StandsItself};

    assert_eq!(Nobody, AddressProbeResult::NO_LISTENER);
    assert_eq!(StandsItself, VoteRejection::ALSO_CAMPAIGNING);
    assert_eq!(format!("{:?}", Touched(Vec::new())), "Touched([])");
    assert_eq!(format!("{:?}", Nonsense { from: NodeId(1), what: "x" }), r#"Nonsense { from: 1, what: "x" }"#);
}
