//! A side of a copy: an ensemble, or a file.

use crate::connect_string::ConnectString;
use anyhow::{Result, bail};
use std::fmt;
use std::path::Path;

/// The starts of a name that cannot be a connect string.
const FILE_PREFIXES: [&str; 5] = ["/", "./", "../", "s3://", "file://"];

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Place {
    Ensemble(ConnectString),
    /// Without a subtree of its own, a file has that of the other side.
    File {
        name: String,
        chroot: Option<String>,
    },
}

impl Place {
    pub(super) fn parse(text: &str) -> Result<Place> {
        let (name, path) =
            text.find("#/").map_or((text, None), |at| (&text[..at], Some(&text[at + 1..])));
        if !FILE_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
            && !Path::new(name).is_file()
        {
            return ConnectString::parse(text).map(Place::Ensemble);
        }

        if let Some(path) = path.filter(|path| path.contains("//")) {
            bail!("invalid subtree {path}: expected a path such as /a/b");
        }
        let chroot = path.map(|path| path.trim_end_matches('/').to_owned());
        Ok(Place::File { name: name.to_owned(), chroot })
    }

    pub(super) fn file(&self) -> Option<&str> {
        if let Place::File { name, .. } = self { Some(name) } else { None }
    }

    /// For a file, its name stands for the servers.
    pub(super) fn connect_string(&self, other: &Place) -> ConnectString {
        match self {
            Place::Ensemble(connect_string) => connect_string.clone(),
            Place::File { name, .. } => ConnectString {
                servers: vec![name.clone()],
                chroot: self.chroot().or(other.chroot()).unwrap_or_default().to_owned(),
            },
        }
    }

    fn chroot(&self) -> Option<&str> {
        match self {
            Place::Ensemble(connect_string) => Some(&connect_string.chroot),
            Place::File { chroot, .. } => chroot.as_deref(),
        }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Place::Ensemble(connect_string) => connect_string.fmt(f),
            Place::File { name, .. } => f.write_str(name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_has_the_subtree_of_the_other_side_unless_it_names_one() {
        let ensemble = Place::parse("zk1:2181/app").unwrap();
        for (text, chroot) in [("./a.snap", "/app"), ("/b/a.snap#/old/", "/old"), ("./a#/", "")] {
            let file = Place::parse(text).unwrap();
            assert!(file.file().is_some(), "{text}");
            assert_eq!(file.connect_string(&ensemble).chroot, chroot);
        }
        assert_eq!(ensemble.file(), None);
    }
}
