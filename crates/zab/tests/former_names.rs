//! Programs that were written against earlier names of public items still compile.

#![allow(deprecated)]

use consensus::{Configuration, NodeId};
use std::any::TypeId;
use zab::Zab;

#[test]
fn former_names_are_the_same_types() {
    assert_eq!(TypeId::of::<zab::Dismissal>(), TypeId::of::<zab::DropLearnerReason>());
    assert_eq!(TypeId::of::<zab::Believed>(), TypeId::of::<zab::ElectionEndReason>());
    assert_eq!(TypeId::of::<zab::Reconfiguration>(), TypeId::of::<zab::ReconfigSetup>());
    assert_eq!(TypeId::of::<zab::ElectionEndReason>(), TypeId::of::<zab::FinalizeWaitEndReason>());
    assert_eq!(TypeId::of::<zab::Step>(), TypeId::of::<zab::EpochPhase>());
    assert_eq!(TypeId::of::<zab::Leaving>(), TypeId::of::<zab::LeaveReason>());
    assert_eq!(TypeId::of::<zab::Beside>(), TypeId::of::<zab::ReconfigInfo>());
    assert_eq!(TypeId::of::<zab::Downfall>(), TypeId::of::<zab::StepDownReason>());
    assert_eq!(TypeId::of::<zab::Sync>(), TypeId::of::<zab::SyncMode>());
}

/// An expectation that is not met fails the lints.
#[test]
fn former_struct_names_warn() {
    #[expect(deprecated)]
    let _: Option<zab::Beside> = None;
    #[expect(deprecated)]
    let _: Option<zab::Reconfiguration> = None;
}

#[test]
fn former_methods_still_exist() {
    let _: fn(&Zab) -> &[Configuration] = Zab::earlier_lists;
    let _: fn(&mut Zab, NodeId, &[Configuration]) = Zab::hear_lists;
    let _: fn(&mut Zab, NodeId, &[Configuration]) = Zab::record_peer_lists;
}

/// Only a variant can be imported, so these names cannot become associated constants.
#[test]
fn released_variants_keep_their_names() {
    use zab::{Decision::KeepsAway, LeaveReason::OtherPart, StepDownReason::NotEnoughCame};

    assert_eq!(OtherPart, zab::LeaveReason::ROLE_CHANGED);
    let _ = |leader, times, pause| KeepsAway { leader, times, pause };
    let _ = |step, came, of, waited| NotEnoughCame { step, came, of, waited };
}
