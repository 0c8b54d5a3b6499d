//! `stabilize`: delivers messages until none are in flight.

use crate::protocol::{CommandResult, Protocol};
use crate::world::World;

/// Does not sync disks in manual mode.
pub(super) fn stabilize<P: Protocol>(world: &mut World<P>) -> CommandResult {
    world.stabilize()
}
