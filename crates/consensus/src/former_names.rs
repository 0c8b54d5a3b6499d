//! Deprecated names of public items. Types are re-exported, because a type alias would break `use Name::*` and tuple
//! constructors.

#[deprecated = "renamed to `AddressProbeResult`"]
pub use crate::AddressProbeResult as Home;
#[deprecated = "renamed to `AddressProbeResult`"]
pub use crate::AddressProbeResult as AddressProbe;
#[deprecated = "renamed to `DirIdMismatch`"]
pub use crate::BirthMismatch as Difference;
#[deprecated = "renamed to `FetchRecipient`"]
pub use crate::FetchRecipient as Reader;
#[deprecated = "renamed to `LinkKind`"]
pub use crate::LinkKind as Link;
#[deprecated = "renamed to `LinkLoss`"]
pub use crate::LinkLoss as How;
#[deprecated = "renamed to `LongQueryId`"]
pub use crate::LongQueryId as LongQuery;
#[deprecated = "renamed to `SideMessage`"]
pub use crate::SideMessage as Note;
#[deprecated = "renamed to `VoteResult`"]
pub use crate::VoteResult as Tally;
#[deprecated = "renamed to `WallTime`"]
pub use crate::WallTime as Wall;
