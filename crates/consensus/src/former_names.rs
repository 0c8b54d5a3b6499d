//! Deprecated names of public items. Types are re-exported, because a type alias would break `use Name::*` and tuple
//! constructors.

#[deprecated = "renamed to `AddressProbeResult`"]
pub use crate::AddressProbeResult as Home;
#[deprecated = "renamed to `AddressProbeResult`"]
pub use crate::AddressProbeResult as AddressProbe;
#[deprecated = "renamed to `DirId`"]
pub use crate::DirId as Birth;
#[deprecated = "renamed to `DirIdMismatch`"]
pub use crate::DirIdMismatch as Difference;
#[deprecated = "renamed to `DirIdMismatch`"]
pub use crate::DirIdMismatch as BirthMismatch;
#[deprecated = "renamed to `DirIds`"]
pub use crate::DirIds as Births;
#[deprecated = "renamed to `FetchRecipient`"]
pub use crate::FetchRecipient as Reader;
#[deprecated = "renamed to `HardState`"]
pub use crate::HardState as Promise;
#[deprecated = "renamed to `LinkKind`"]
pub use crate::LinkKind as Link;
#[deprecated = "renamed to `LinkLoss`"]
pub use crate::LinkLoss as How;
#[deprecated = "renamed to `LongQueryId`"]
pub use crate::LongQueryId as LongQuery;
#[deprecated = "renamed to `Rng`"]
pub use crate::Rng as Chance;
#[deprecated = "renamed to `SideMessage`"]
pub use crate::SideMessage as Note;
#[deprecated = "renamed to `VoteResult`"]
pub use crate::VoteResult as Tally;
#[deprecated = "renamed to `WallTime`"]
pub use crate::WallTime as Wall;

impl crate::DirIds {
    /// Former name of [`Self::with_dir_id`].
    #[deprecated = "renamed to `with_dir_id`"]
    #[must_use]
    pub fn reborn(self, member: crate::NodeId, dir_id: crate::DirId) -> Self {
        self.with_dir_id(member, dir_id)
    }

    /// Former name of [`Self::filtered`].
    #[deprecated = "renamed to `filtered`"]
    #[must_use]
    pub fn among(self, keep: impl Fn(crate::NodeId) -> bool) -> Self {
        self.filtered(keep)
    }

    /// Former name of [`Self::merge`].
    #[deprecated = "renamed to `merge`"]
    pub fn meet(&self, other: &Self) -> Result<Self, crate::DirIdMismatch> {
        self.merge(other)
    }
}

impl crate::GatherBuffer {
    /// Former name of [`Self::into_chunks`].
    #[deprecated = "renamed to `into_chunks`"]
    pub fn into_pieces(self) -> alloc::vec::Vec<bytes::Bytes> {
        self.into_chunks()
    }
}
