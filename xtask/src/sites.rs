//! Runs the two-site scenarios of `tests/deployment/sites.rs`.

use crate::stages::TestResults;
use crate::test::cargo_test;
use crate::{dist, peers};

/// Measures the binary in `QUORATE_TEST_BINARY`, or else a release build of HEAD. The tests run one at a time, because they print
/// latencies.
pub(crate) fn prove() -> Result<TestResults, String> {
    peers::fetch()?;
    let binary = dist::binary()?;
    let filter = ["--ignored", "--nocapture", "--test-threads=1", "deployment::sites::"];
    // Without `CI`, the tests would be skipped where network namespaces are unavailable.
    let environment = [("CI", "true"), (dist::BINARY_ENV, &binary.display().to_string())];
    cargo_test(&["--workspace", "--test", "processes"], &filter, &environment)
}
