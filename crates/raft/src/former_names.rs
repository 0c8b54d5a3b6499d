//! Deprecated names of public items. Enums are re-exported, although rustc does not warn about a deprecated re-export: a type
//! alias would break `use Name::Variant` and `use Name::*`.

#[deprecated = "renamed to `CampaignReason`"]
pub use crate::CampaignReason as Why;
#[deprecated = "renamed to `Ineligibility`"]
pub use crate::Ineligibility as Unfit;
#[deprecated = "renamed to `ReplicationMode`"]
pub use crate::ReplicationMode as Pace;
#[deprecated = "renamed to `StepDownReason`"]
pub use crate::StepDownReason as Downfall;
#[deprecated = "renamed to `VoteKind`"]
pub use crate::VoteKind as Ballot;
#[deprecated = "renamed to `VoteRejection`"]
pub use crate::VoteRejection as Refusal;

impl crate::Progress {
    /// Former name of [`Self::mode`].
    #[deprecated = "renamed to `mode`"]
    pub fn pace(&self) -> crate::ReplicationMode {
        self.mode()
    }

    /// Former name of [`Self::last_contact`].
    #[deprecated = "renamed to `last_contact`"]
    pub fn heard(&self) -> Option<consensus::Instant> {
        self.last_contact()
    }
}

impl crate::Raft {
    /// Former name of [`Self::set_leader_eligible`].
    #[deprecated = "renamed to `set_leader_eligible`"]
    pub fn set_fit_to_lead(&mut self, peer: consensus::NodeId, is_eligible: bool) {
        self.set_leader_eligible(peer, is_eligible);
    }
}
