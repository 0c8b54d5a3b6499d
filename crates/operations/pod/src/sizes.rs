//! Reads the desired size and the replica count.

use crate::args::SetArgs;
use anyhow::{Context, Result};
use reconciler::{SIZE_MAX, Sizes};
use std::io::ErrorKind;
use std::path::Path;

pub(crate) fn read(args: &SetArgs) -> Result<Sizes> {
    let desired = match &args.size_file {
        Some(path) => read_file(path)?.with_context(|| {
            format!("{} does not exist; write the desired size into it", path.display())
        })?,
        None => args.size.expect("clap requires one of the two"),
    };
    // The file is missing until the first install or adoption has completed.
    let replicas = args.replicas_file.as_deref().map(read_file).transpose()?.flatten();
    Ok(Sizes { desired, replicas: replicas.unwrap_or(desired) })
}

/// The number of pods that can exist, if the replica count is known.
pub(crate) fn pods_max(args: &SetArgs) -> Option<u8> {
    let replicas = read_file(args.replicas_file.as_deref()?).ok()??;
    Some(replicas.max(read(args).ok()?.desired))
}

fn read_file(path: &Path) -> Result<Option<u8>> {
    match cli::text::read(path) {
        Ok(bytes) => parse(&String::from_utf8_lossy(&bytes))
            .map(Some)
            .with_context(|| path.display().to_string()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
    }
}

pub(crate) fn parse(text: &str) -> Result<u8> {
    let size = text.trim().parse().ok().filter(|size| (1..=SIZE_MAX).contains(size));
    size.with_context(|| {
        format!("invalid size {:?}: expected a number from 1 to {SIZE_MAX}", text.trim())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_is_a_small_positive_number() {
        assert_eq!(
            ["3", " 5\r\n", "9\n"].map(|text| parse(text).ok()),
            [Some(3), Some(5), Some(9)]
        );
        for text in ["", "0", "10", "-1", "3.0", "three", "3 5"] {
            assert!(parse(text).unwrap_err().to_string().contains("from 1 to 9"), "{text}");
        }
    }
}
