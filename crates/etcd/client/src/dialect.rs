//! The two sets of conventions that scripts depend on.

/// Selects the conventions that a command follows.
///
/// | | `Quorate` | `Etcdctl` |
/// |---|---|---|
/// | Default endpoints | a running `quorate dev` | 127.0.0.1:2379 |
/// | Retries | `Policy::QUORATE` | `Policy::ETCDCTL` |
/// | Exit code of an error | 1 | depends on the `ErrorKind` |
/// | Invalid UTF-8 in output | replaced | preserved |
/// | JSON keys | sorted | in the order of Go's structs |
/// | Members | by name or ID | by ID |
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Dialect {
    Quorate,
    Etcdctl,
}
