//! Deprecated names of public types. They are re-exports: a type alias would break `use Name::*` and tuple constructors.

#[deprecated = "renamed to `DropLearnerReason`"]
pub use crate::DropLearnerReason as Dismissal;
#[deprecated = "renamed to `EpochPhase`"]
pub use crate::EpochPhase as Step;
#[deprecated = "renamed to `FinalizeWaitEndReason`"]
pub use crate::FinalizeWaitEndReason as Believed;
#[deprecated = "renamed to `FinalizeWaitEndReason`"]
pub use crate::FinalizeWaitEndReason as ElectionEndReason;
#[deprecated = "renamed to `LeaveReason`"]
pub use crate::LeaveReason as Leaving;
#[deprecated = "renamed to `ReconfigInfo`"]
pub use crate::ReconfigInfo as Beside;
#[deprecated = "renamed to `ReconfigSetup`"]
pub use crate::ReconfigSetup as Reconfiguration;
#[deprecated = "renamed to `StepDownReason`"]
pub use crate::StepDownReason as Downfall;
#[deprecated = "renamed to `SyncMode`"]
pub use crate::SyncMode as Sync;
