//! Parses YAML with a port of libyaml, as etcd does, so that both accept the same syntax.
//!
//! [`Node`] replaces the library's `Value`, which rejects the duplicate keys that etcd accepts.
//!
//! The library limits nesting to 128 levels, but only after it has scanned a document: [`check_text`]
//! bounds that scan. It expands every use of an alias, so a small file can describe a huge
//! document: [`Expansion`] bounds that.

use cli::text::{SETTINGS_MAX, too_many_settings};
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error, IgnoredAny, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::fmt;

/// Maximum size of a line, and of all keys and values together.
const TEXT_BYTES_MAX: usize = 128 << 10;
/// Maximum size of all directives, such as `%YAML 1.1`.
const DIRECTIVES_BYTES_MAX: usize = 1 << 10;

/// A YAML value, without its tag.
#[derive(Clone, Debug)]
pub(super) enum Node {
    Null,
    /// A string, number or boolean.
    Scalar(String),
    Sequence(Vec<Node>),
    Mapping(Mapping),
}

/// Entries with distinct keys, in file order. Merge keys are expanded.
pub(super) type Mapping = Vec<(String, Node)>;

impl Node {
    /// Returns `None` for a sequence or a mapping.
    pub(super) fn text(&self) -> Option<&str> {
        match self {
            Node::Null => Some(""),
            Node::Scalar(text) => Some(text),
            Node::Sequence(_) | Node::Mapping(_) => None,
        }
    }
}

/// Returns the documents that precede the first syntax error, and a description of that error.
pub(super) fn parse(text: &str) -> (Vec<Node>, Option<String>) {
    if let Some(reason) = check_text(text) {
        return (Vec::new(), Some(reason));
    }

    let expansion = Expansion::default();
    let mut documents = Vec::new();
    for document in yaml_serde::Deserializer::from_str(text) {
        match (NodeVisitor { text, expansion: &expansion }).deserialize(document) {
            Ok(node) => documents.push(node),
            Err(error) => return (documents, Some(describe(&error, text))),
        }
    }
    (documents, None)
}

/// Returns the reason if the library's time or memory would grow faster than the text.
fn check_text(text: &str) -> Option<String> {
    // For each token, the scanner visits the open brackets.
    if text.matches(['[', '{']).count() > SETTINGS_MAX {
        return Some(format!("more than {SETTINGS_MAX} brackets; use indented lists and mappings"));
    }

    // Each tag gets a copy of its directive. These are the line breaks of YAML 1.1.
    let lines = || text.split(['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}']);
    let directives = lines().filter(|line| line.trim_start_matches('\u{feff}').starts_with('%'));
    if directives.map(str::len).sum::<usize>() > DIRECTIVES_BYTES_MAX {
        return Some("the lines that start with % exceed 1 KiB; remove them".to_owned());
    }

    // A long number is parsed again for each alias, and `Expansion` sees only its value.
    if lines().any(|line| line.len() > TEXT_BYTES_MAX) {
        return Some("a line exceeds 128 KiB; check that the path names the right file".to_owned());
    }
    None
}

/// Adds the character that caused the error, which libyaml does not name.
fn describe(error: &yaml_serde::Error, text: &str) -> String {
    let Some(location) = error.location() else { return error.to_string() };
    let line = location.line();
    match text.get(location.index()..).and_then(|rest| rest.chars().next()) {
        Some('\t') => format!("{error}; replace the tab in line {line} with spaces"),
        Some(reserved @ ('`' | '@' | '%')) => {
            format!("{error}; remove the {reserved} in line {line}, or quote the value")
        }
        _ => error.to_string(),
    }
}

/// The size of a file's documents so far, with their aliases expanded.
#[derive(Default)]
struct Expansion {
    nodes: Cell<usize>,
    bytes: Cell<usize>,
}

impl Expansion {
    fn count_node<E: Error>(&self) -> Result<(), E> {
        self.nodes.set(self.nodes.get() + 1);
        // A setting has a key and a value.
        if self.nodes.get() > 2 * SETTINGS_MAX {
            return Err(E::custom(too_many_settings()));
        }
        Ok(())
    }

    fn scalar<E: Error>(&self, text: String) -> Result<Node, E> {
        self.bytes.set(self.bytes.get() + text.len());
        if self.bytes.get() > TEXT_BYTES_MAX {
            return Err(E::custom(
                "the values exceed 128 KiB with all aliases expanded; remove some",
            ));
        }
        Ok(Node::Scalar(text))
    }
}

/// Builds the nodes of a text.
#[derive(Clone, Copy)]
struct NodeVisitor<'de> {
    text: &'de str,
    expansion: &'de Expansion,
}

impl<'de> DeserializeSeed<'de> for NodeVisitor<'de> {
    type Value = Node;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Node, D::Error> {
        self.expansion.count_node()?;
        deserializer.deserialize_any(self)
    }
}

/// Implements the visitor's methods for scalars of these types.
macro_rules! visit_scalars {
    ($($method:ident: $type:ty),*) => {$(
        fn $method<E: Error>(self, value: $type) -> Result<Node, E> {
            self.expansion.scalar(value.to_string())
        }
    )*};
}

impl<'de> Visitor<'de> for NodeVisitor<'de> {
    type Value = Node;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a YAML value")
    }

    visit_scalars!(visit_str: &str, visit_bool: bool, visit_f64: f64);
    visit_scalars!(visit_i64: i64, visit_u64: u64, visit_i128: i128, visit_u128: u128);

    /// The library takes `01` for a string even without quotes. It is the number 1, and as a
    /// member's name selects the directory `1.etcd`.
    fn visit_borrowed_str<E: Error>(self, value: &'de str) -> Result<Node, E> {
        let offset = value.as_ptr().addr().wrapping_sub(self.text.as_ptr().addr());
        let is_plain = self.text.get(..offset).is_some_and(|before| !before.ends_with(['"', '\'']));
        match value.parse::<i64>() {
            Ok(number) if is_plain => self.expansion.scalar(number.to_string()),
            _ => self.expansion.scalar(value.to_owned()),
        }
    }

    fn visit_unit<E>(self) -> Result<Node, E> {
        Ok(Node::Null)
    }

    /// A file without a document.
    fn visit_none<E>(self) -> Result<Node, E> {
        Ok(Node::Null)
    }

    /// A value with a tag.
    fn visit_enum<A: EnumAccess<'de>>(self, tagged: A) -> Result<Node, A::Error> {
        let (IgnoredAny, value) = tagged.variant()?;
        value.newtype_variant_seed(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut sequence: A) -> Result<Node, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = sequence.next_element_seed(self)? {
            items.push(item);
        }
        Ok(Node::Sequence(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Node, A::Error> {
        let mut mapping = Mapping::new();
        while let Some((key, node)) = entries.next_entry_seed(self, self)? {
            append(&mut mapping, key.text().unwrap_or_default(), node);
        }

        // As in etcd, later entries replace earlier ones.
        let mut keys = BTreeSet::new();
        mapping.reverse();
        mapping.retain(|(key, _)| keys.insert(key.clone()));
        mapping.reverse();
        Ok(Node::Mapping(mapping))
    }
}

/// Expands the merge key, `<<`. As in etcd, the first mapping in a list wins.
fn append(mapping: &mut Mapping, key: &str, node: Node) {
    match (key, node) {
        ("<<", Node::Mapping(base)) => mapping.extend(base),
        ("<<", Node::Sequence(bases)) => {
            for base in bases.into_iter().rev() {
                if let Node::Mapping(base) = base {
                    mapping.extend(base);
                }
            }
        }
        (_, node) => mapping.push((key.to_owned(), node)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nesting_and_alias_expansion_are_limited() {
        let list = |item: &str, count| format!("[{}]", vec![item; count].join(","));
        for (text, expected) in [
            (format!("a:\n{}x", "- ".repeat(200)), "recursion limit"),
            (format!("a: &a {}\nb: {}", list("x", 200), list("*a", 200)), "2000 settings"),
            (format!("a: &a {}\nb: {}", "x".repeat(10_000), list("*a", 200)), "exceed 128 KiB"),
            ("[".repeat(SETTINGS_MAX + 1), "2000 brackets"),
            (format!("%TAG !a! {}\n---\na: !a!b c", "x".repeat(1024)), "exceed 1 KiB"),
            (format!("a: 1.{}", "0".repeat(TEXT_BYTES_MAX)), "a line exceeds"),
        ] {
            let (documents, error) = parse(&text);
            assert!(documents.is_empty());
            assert!(error.as_ref().is_some_and(|error| error.contains(expected)), "{error:?}");
        }
    }
}
