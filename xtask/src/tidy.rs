//! What the compiler does not check: which crate may lead to which, that files are as STYLE.md wants them, and
//! that links lead somewhere.

mod cycles;
mod files;
mod layers;
mod links;
mod reference;

/// Checks everything, and lists everything that is wrong.
pub(crate) fn tidy() -> Result<(), String> {
    let mut wrong = Vec::new();
    layers::check(&mut wrong)?;
    cycles::check(&mut wrong)?;
    files::check(&mut wrong)?;
    links::check(&mut wrong)?;
    reference::check(&mut wrong)?;
    if wrong.is_empty() {
        println!("tidy: nothing to complain of");
        return Ok(());
    }
    Err(format!("tidy:\n  {}", wrong.join("\n  ")))
}
