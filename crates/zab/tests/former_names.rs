//! Programs that were written against earlier names of public types still compile.

#![allow(deprecated)]

use std::any::TypeId;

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
