//! Repairs and the scrub.

use runtime::integrity::{METRICS, StorageStatus};

/// Renders the families in the OpenMetrics format.
pub(super) fn text(status: &StorageStatus) -> String {
    let families = METRICS.map(|(name, kind, help, value)| {
        let family = name.strip_suffix("_total").unwrap_or(name);
        format!("# HELP {family} {help}.\n# TYPE {family} {kind}\n{name} {}\n", value(status))
    });
    families.concat()
}
