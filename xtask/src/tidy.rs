//! Repository checks beyond the compiler's: crate dependencies, the file conventions of STYLE.md, and broken links.

mod cycles;
mod files;
mod layers;
mod links;
mod reference;

/// Runs all checks and reports every violation.
pub(crate) fn tidy() -> Result<(), String> {
    let mut wrong = Vec::new();
    layers::check(&mut wrong)?;
    cycles::check(&mut wrong)?;
    files::check(&mut wrong)?;
    links::check(&mut wrong)?;
    reference::check(&mut wrong)?;
    if wrong.is_empty() {
        println!("tidy: no problems found");
        return Ok(());
    }
    Err(format!("tidy:\n  {}", wrong.join("\n  ")))
}
