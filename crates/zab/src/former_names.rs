//! Deprecated names of public items. Enums are re-exported, although rustc does not warn about a deprecated re-export: a type
//! alias would break `use Name::Variant` and `use Name::*`.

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
#[deprecated = "renamed to `StepDownReason`"]
pub use crate::StepDownReason as Downfall;
#[deprecated = "renamed to `SyncMode`"]
pub use crate::SyncMode as Sync;

/// Former name of [`ReconfigInfo`](crate::ReconfigInfo).
#[deprecated = "renamed to `ReconfigInfo`"]
pub type Beside = crate::ReconfigInfo;
/// Former name of [`ReconfigSetup`](crate::ReconfigSetup).
#[deprecated = "renamed to `ReconfigSetup`"]
pub type Reconfiguration = crate::ReconfigSetup;

impl crate::Vote {
    /// Former name of [`Self::NONE`].
    #[deprecated = "renamed to `NONE`"]
    pub const NOBODY: Self = Self::NONE;
}

impl crate::Zab {
    /// Former name of [`Self::reconfig_info`].
    #[deprecated = "renamed to `reconfig_info`"]
    pub fn beside(&self, message: &crate::Message) -> crate::ReconfigInfo {
        self.reconfig_info(message)
    }

    /// Former name of [`Self::receive_reconfig_info`].
    #[deprecated = "renamed to `receive_reconfig_info`"]
    pub fn hear_beside(&mut self, info: crate::ReconfigInfo) {
        self.receive_reconfig_info(info);
    }

    /// Former name of [`Self::record_peer_configurations`].
    #[deprecated = "renamed to `record_peer_configurations`"]
    pub fn hear_lists(&mut self, server: consensus::NodeId, lists: &[consensus::Configuration]) {
        self.record_peer_configurations(server, lists);
    }

    /// Former name of [`Self::record_peer_configurations`].
    #[deprecated = "renamed to `record_peer_configurations`"]
    pub fn record_peer_lists(&mut self, server: consensus::NodeId, lists: &[consensus::Configuration]) {
        self.record_peer_configurations(server, lists);
    }

    /// Former name of [`Self::previous_configurations`].
    #[deprecated = "renamed to `previous_configurations`"]
    pub fn earlier_lists(&self) -> &[consensus::Configuration] {
        self.previous_configurations()
    }

    /// Former name of [`Self::write_pending_since`].
    #[deprecated = "renamed to `write_pending_since`"]
    pub fn writes_since(&self) -> Option<consensus::Instant> {
        self.write_pending_since()
    }
}
