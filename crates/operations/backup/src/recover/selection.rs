//! The keys or nodes to recover.

use super::error::{RecoverError, Result};
use super::nodes::is_reserved;
use archive::Product;
use clap::Args;
use inspect::{OtherProduct, printable_name};
use std::ffi::OsString;

#[derive(Args, Clone, Debug)]
pub(super) struct SelectionArgs {
    /// etcd key prefixes, or the paths of ZooKeeper subtrees, including any chroot
    #[arg(value_name = "PREFIX_OR_PATH", required_unless_present = "exact")]
    prefixes: Vec<OsString>,
    /// Also recover this etcd key, without the longer keys that start with it. Can be repeated
    #[arg(long, value_name = "KEY")]
    exact: Vec<OsString>,
    /// Leave out this prefix or subtree. Can be repeated
    #[arg(long, value_name = "PREFIX_OR_PATH")]
    exclude: Vec<OsString>,
}

/// Each list is sorted. Every exclusion is inside a prefix, and leaves a part of it.
pub(super) struct Selection {
    product: Product,
    pub(super) prefixes: Vec<Vec<u8>>,
    pub(super) exact_keys: Vec<Vec<u8>>,
    pub(super) exclusions: Vec<Vec<u8>>,
}

impl Selection {
    pub(super) fn parse(args: &SelectionArgs, product: Product) -> Result<Selection> {
        if product != Product::Etcd && !args.exact.is_empty() {
            return Err(OtherProduct { option: "exact", product }.into());
        }
        let selection = Selection {
            product,
            prefixes: parse_names(&args.prefixes, product)?,
            exact_keys: parse_names(&args.exact, product)?,
            exclusions: parse_names(&args.exclude, product)?,
        };

        if product == Product::ZooKeeper
            && selection.prefixes.iter().any(|path| is_reserved(&String::from_utf8_lossy(path)))
        {
            return Err(RecoverError::ReservedPath);
        }
        if let Some(name) = selection
            .prefixes
            .iter()
            .chain(&selection.exact_keys)
            .find(|name| selection.excludes(name))
        {
            return Err(RecoverError::ExcludedSelection(printable_name(name)));
        }
        if let Some(name) = selection
            .exclusions
            .iter()
            .find(|name| !selection.is_under_any(name, &selection.prefixes))
        {
            return Err(RecoverError::OutsideExclusion(printable_name(name)));
        }
        Ok(selection)
    }

    pub(super) fn excludes(&self, name: &[u8]) -> bool {
        self.is_under_any(name, &self.exclusions)
    }

    fn is_under_any(&self, name: &[u8], prefixes: &[Vec<u8>]) -> bool {
        prefixes.iter().any(|prefix| match (self.product, name.strip_prefix(&prefix[..])) {
            (_, None) => false,
            (Product::Etcd, Some(_)) => true,
            (Product::ZooKeeper, Some(rest)) => {
                prefix == b"/" || rest.is_empty() || rest.starts_with(b"/")
            }
        })
    }
}

fn parse_names(arguments: &[OsString], product: Product) -> Result<Vec<Vec<u8>>> {
    let parse = |argument: &OsString| match product {
        Product::Etcd => Ok(argument.as_encoded_bytes().to_vec()),
        Product::ZooKeeper => parse_path(&argument.to_string_lossy()).map(String::into_bytes),
    };
    let mut names = arguments.iter().map(parse).collect::<Result<Vec<_>>>()?;
    names.sort_unstable();
    names.dedup();
    Ok(names)
}

/// A trailing slash is ignored.
fn parse_path(text: &str) -> Result<String> {
    if !text.starts_with('/') || text.contains("//") {
        return Err(RecoverError::InvalidPath(text.to_owned()));
    }
    Ok(format!("/{}", text.trim_matches('/')))
}
