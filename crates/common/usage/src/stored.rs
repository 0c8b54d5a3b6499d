//! The space of stored data, measured by the command itself.

use crate::cache::DataVersion;
use crate::member::Usage;
use crate::prefixes::KeySyntax;
use crate::query::Query;
use crate::space::Space;
use consensus::Instant;

/// Responds to `query` as a member would. `step` is that of [`crate::SpaceScan::step`].
pub fn measure(
    syntax: KeySyntax,
    query: &Query,
    mut step: impl FnMut(&mut dyn FnMut(&[u8], Space)) -> bool,
) -> Vec<u8> {
    let usage = Usage::new(syntax, None);
    let version = DataVersion { position: 0, bytes: 0 };
    let respond = || usage.respond(Instant::ZERO, query, version, &<[u8]>::len, false);

    let mut scan = respond().1;
    while let Some(unfinished) = scan {
        scan = unfinished.step(&mut step).map(|(rest, _pause)| rest);
    }
    respond().0.into_bytes()
}
