//! Copies the quotas of the copied nodes.

use super::Copier;
use crate::actions::failure_at;
use crate::connection::ClientError;
use crate::quota;
use anyhow::Result;

impl Copier {
    /// Call this last, because a quota could reject nodes that are still to be copied.
    pub(super) async fn copy_quotas(&mut self) -> Result<()> {
        let describe =
            |path: &str, error: ClientError| failure_at(&format!("the quota of {path}"))(error);
        let root = self.source.absolute_path("");
        let quota_paths = quota::all(self.source.connection().await?, &root)
            .await
            .map_err(|error| describe(&root, error))?;
        for path in quota_paths {
            let read = quota::read(self.source.connection().await?, &path)
                .await
                .map_err(|error| describe(&path, error))?;
            let Some((limits, _)) = read else { continue };
            let relative_path = path.strip_prefix(self.source.chroot()).unwrap_or_default();
            let target_path = self.target.absolute_path(relative_path);
            let target = self.target.connection().await?;
            quota::replace(target, &target_path, &limits)
                .await
                .map_err(|error| describe(&target_path, error))?;
            self.progress.quotas += 1;
        }
        Ok(())
    }
}
