//! Saves the result of each run, so that a failed or interrupted benchmark can resume.

use anyhow::{Context, Result};
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};

/// Maximum number of attempts per run.
const ATTEMPTS_MAX: usize = 2;

/// The completed runs of one binary for one page.
pub(super) struct SavedRuns {
    dir: PathBuf,
}

impl SavedRuns {
    pub(super) fn open(parent: &Path, page: &str, binary: &[u8]) -> Result<SavedRuns> {
        let dir = parent.join(format!("{page}-{}", hash(binary)));
        fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
        Ok(SavedRuns { dir })
    }

    /// Returns the saved values of the run that `key` identifies, or measures and saves them.
    pub(super) fn get_or_measure(
        &self,
        key: impl Hash,
        mut measure: impl FnMut() -> Result<Vec<f64>>,
    ) -> Result<Vec<f64>> {
        let path = self.dir.join(hash(key));
        if let Some(values) =
            fs::read(&path).ok().and_then(|json| serde_json::from_slice(&json).ok())
        {
            eprintln!("xtask: reusing {}", path.display());
            return Ok(values);
        }
        let mut result = measure();
        for _ in 1..ATTEMPTS_MAX {
            let Err(error) = &result else { break };
            eprintln!("xtask: retrying after an error: {error:#}");
            result = measure();
        }
        let values = result?;
        let json = serde_json::Value::from(values.clone()).to_string();
        fs::write(&path, json).with_context(|| format!("cannot write {}", path.display()))?;
        Ok(values)
    }

    /// Deletes the results, so that the next benchmark measures again.
    pub(super) fn clear(self) -> Result<()> {
        fs::remove_dir_all(&self.dir)
            .with_context(|| format!("cannot delete {}", self.dir.display()))
    }
}

fn hash(value: impl Hash) -> String {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    format!("{:016x}", hasher.finish())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn run_is_retried_and_then_reused_for_the_same_binary() {
        let parent =
            std::env::temp_dir().join(format!("quorate-saved-runs-{}", std::process::id()));
        let open = |binary: &[u8]| SavedRuns::open(&parent, "etcd", binary).unwrap();
        let fail = || Err(anyhow::anyhow!("no leader"));
        let mut attempts = [fail(), Ok(vec![1.5])].into_iter();
        assert_eq!(open(b"a").get_or_measure("put", || attempts.next().unwrap()).unwrap(), [1.5]);
        assert_eq!(open(b"a").get_or_measure("range", fail).unwrap_err().to_string(), "no leader");
        assert_eq!(open(b"a").get_or_measure("put", fail).unwrap(), [1.5]);
        assert_eq!(open(b"b").get_or_measure("put", fail).unwrap_err().to_string(), "no leader");
        open(b"a").clear().unwrap();
        assert_eq!(open(b"a").get_or_measure("put", fail).unwrap_err().to_string(), "no leader");
        fs::remove_dir_all(&parent).unwrap();
    }
}
