//! Programs that were written against earlier names of public types still compile.

#![allow(deprecated)]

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
    assert_eq!(TypeId::of::<consensus::Tally>(), TypeId::of::<consensus::VoteResult>());
    assert_eq!(TypeId::of::<consensus::Wall>(), TypeId::of::<consensus::WallTime>());
    assert_eq!(TypeId::of::<raft::Why>(), TypeId::of::<raft::CampaignReason>());
    assert_eq!(TypeId::of::<raft::Unfit>(), TypeId::of::<raft::Ineligibility>());
    assert_eq!(TypeId::of::<raft::Pace>(), TypeId::of::<raft::ReplicationMode>());
    assert_eq!(TypeId::of::<raft::Downfall>(), TypeId::of::<raft::StepDownReason>());
    assert_eq!(TypeId::of::<raft::Ballot>(), TypeId::of::<raft::VoteKind>());
}
