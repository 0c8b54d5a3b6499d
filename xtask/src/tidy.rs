//! Repository checks beyond the compiler's: crate dependencies, the file conventions of STYLE.md,
//! and broken links.

mod cycles;
mod files;
mod layers;
mod limits;
mod links;
mod reference;

use anyhow::{Result, anyhow};

/// Runs all checks and reports every violation.
pub(crate) fn tidy() -> Result<()> {
    let mut errors = Vec::new();
    layers::check(&mut errors)?;
    cycles::check(&mut errors)?;
    files::check(&mut errors)?;
    links::check(&mut errors)?;
    reference::check(&mut errors)?;
    limits::check(&mut errors)?;
    if errors.is_empty() {
        println!("tidy: no problems found");
        return Ok(());
    }
    Err(anyhow!("tidy:\n  {}", errors.join("\n  ")))
}
