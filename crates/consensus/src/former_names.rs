//! Deprecated names of public types. They are re-exports: a type alias would break `use Name::*` and tuple constructors.

#[deprecated = "renamed to `AddressProbe`"]
pub use crate::AddressProbe as Home;
#[deprecated = "renamed to `BirthMismatch`"]
pub use crate::BirthMismatch as Difference;
#[deprecated = "renamed to `LinkLoss`"]
pub use crate::LinkLoss as How;
#[deprecated = "renamed to `SideMessage`"]
pub use crate::SideMessage as Note;
#[deprecated = "renamed to `VoteResult`"]
pub use crate::VoteResult as Tally;
#[deprecated = "renamed to `WallTime`"]
pub use crate::WallTime as Wall;
