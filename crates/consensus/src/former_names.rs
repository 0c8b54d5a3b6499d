//! Deprecated names of public items. Enums are re-exported, although rustc does not warn about a deprecated re-export: a type
//! alias would break `use Name::Variant` and `use Name::*`.

#[deprecated = "renamed to `AddressProbeResult`"]
pub use crate::AddressProbeResult as Home;
#[deprecated = "renamed to `AddressProbeResult`"]
pub use crate::AddressProbeResult as AddressProbe;
#[deprecated = "renamed to `FetchRecipient`"]
pub use crate::FetchRecipient as Reader;
#[deprecated = "renamed to `LinkKind`"]
pub use crate::LinkKind as Link;
#[deprecated = "renamed to `LinkLoss`"]
pub use crate::LinkLoss as How;
#[deprecated = "renamed to `SessionMessage`"]
pub use crate::SessionMessage as SessionNote;
#[deprecated = "renamed to `SideMessage`"]
pub use crate::SideMessage as Note;
#[deprecated = "renamed to `VoteResult`"]
pub use crate::VoteResult as Tally;

/// Former name of [`DirId`](crate::DirId).
#[deprecated = "renamed to `DirId`"]
pub type Birth = crate::DirId;
/// Former name of [`DirIdMismatch`](crate::DirIdMismatch).
#[deprecated = "renamed to `DirIdMismatch`"]
pub type BirthMismatch = crate::DirIdMismatch;
/// Former name of [`DirIds`](crate::DirIds).
#[deprecated = "renamed to `DirIds`"]
pub type Births = crate::DirIds;
/// Former name of [`Rng`](crate::Rng).
#[deprecated = "renamed to `Rng`"]
pub type Chance = crate::Rng;
/// Former name of [`DirIdMismatch`](crate::DirIdMismatch).
#[deprecated = "renamed to `DirIdMismatch`"]
pub type Difference = crate::DirIdMismatch;
/// Former name of [`LongQueryId`](crate::LongQueryId).
#[deprecated = "renamed to `LongQueryId`"]
pub type LongQuery = crate::LongQueryId;
/// Former name of [`HardState`](crate::HardState).
#[deprecated = "renamed to `HardState`"]
pub type Promise = crate::HardState;
/// Former name of [`WallTime`](crate::WallTime).
#[deprecated = "renamed to `WallTime`"]
pub type Wall = crate::WallTime;

// A type alias is no constructor or pattern. The aliases above shadow this glob only as types, so it supplies just those.
pub use tuple_constructors::*;

mod tuple_constructors {
    pub use crate::{LongQueryId as LongQuery, WallTime as Wall};
}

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
    /// Former name of [`Self::owned_mut`].
    #[deprecated = "renamed to `owned_mut`"]
    pub fn own(&mut self) -> &mut alloc::vec::Vec<u8> {
        self.owned_mut()
    }

    /// Former name of [`Self::into_chunks`].
    #[deprecated = "renamed to `into_chunks`"]
    pub fn into_pieces(self) -> alloc::vec::Vec<bytes::Bytes> {
        self.into_chunks()
    }
}

impl crate::AddressProbeResult {
    /// Former name of [`Self::is_process`].
    #[deprecated = "renamed to `is_process`"]
    pub fn is(self, caller: u64) -> bool {
        self.is_process(caller)
    }
}

impl crate::Configuration {
    /// Former name of [`Self::quorum_value`].
    #[deprecated = "renamed to `quorum_value`"]
    pub fn reached<T: Ord>(&self, value: impl Fn(crate::NodeId) -> T) -> Option<T> {
        self.quorum_value(value)
    }
}
