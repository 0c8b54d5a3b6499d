//! Copies the quotas of the copied nodes.

use super::Copier;
use crate::actions::Failure;
use crate::connection::ClientError;
use crate::quota;

impl Copier {
    /// Call this last, because a quota could reject nodes that are still to be copied.
    pub(super) async fn copy_quotas(&mut self) -> Result<(), String> {
        let told = |path: &str, trouble: ClientError| Failure::Trouble(trouble, format!("the quota of {path}")).sentence();
        let top = self.source.at("");
        let limited = quota::all(self.source.connection().await?, &top).await.map_err(|trouble| told(&top, trouble))?;
        for path in limited {
            let read = quota::read(self.source.connection().await?, &path).await.map_err(|trouble| told(&path, trouble))?;
            let Some((limits, _)) = read else { continue };
            let below = path.strip_prefix(self.source.chroot()).unwrap_or_default();
            let whole = self.target.at(below);
            let target = self.target.connection().await?;
            quota::replace(target, &whole, &limits).await.map_err(|trouble| told(&whole, trouble))?;
            self.tally.quotas += 1;
        }
        Ok(())
    }
}
