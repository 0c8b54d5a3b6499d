//! Parses YAML with a port of libyaml, as etcd does, so that both accept the same syntax.
//!
//! [`Node`] replaces the library's `Value`, which rejects the duplicate keys that etcd accepts.

use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, IgnoredAny, MapAccess, SeqAccess, VariantAccess,
    Visitor,
};
use std::fmt;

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
    let mut documents = Vec::new();
    for document in yaml_serde::Deserializer::from_str(text) {
        match NodeVisitor(text).deserialize(document) {
            Ok(node) => documents.push(node),
            Err(error) => return (documents, Some(describe(&error, text))),
        }
    }
    (documents, None)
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

/// Builds the nodes of this text.
#[derive(Clone, Copy)]
struct NodeVisitor<'de>(&'de str);

impl<'de> DeserializeSeed<'de> for NodeVisitor<'de> {
    type Value = Node;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Node, D::Error> {
        deserializer.deserialize_any(self)
    }
}

/// Implements the visitor's methods for scalars of these types.
macro_rules! visit_scalars {
    ($($method:ident: $type:ty),*) => {$(
        fn $method<E>(self, value: $type) -> Result<Node, E> {
            Ok(Node::Scalar(value.to_string()))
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
    fn visit_borrowed_str<E>(self, value: &'de str) -> Result<Node, E> {
        let offset = value.as_ptr().addr().wrapping_sub(self.0.as_ptr().addr());
        let is_plain = self.0.get(..offset).is_some_and(|before| !before.ends_with(['"', '\'']));
        match value.parse::<i64>() {
            Ok(number) if is_plain => Ok(Node::Scalar(number.to_string())),
            _ => Ok(Node::Scalar(value.to_owned())),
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
            insert(&mut mapping, key.text().unwrap_or_default(), node);
        }
        Ok(Node::Mapping(mapping))
    }
}

/// Expands the merge key, `<<`. As in etcd, later entries replace earlier ones, and the first
/// mapping in a list wins.
fn insert(mapping: &mut Mapping, key: &str, node: Node) {
    match (key, node) {
        ("<<", Node::Mapping(base)) => {
            for (key, node) in base {
                insert(mapping, &key, node);
            }
        }
        ("<<", Node::Sequence(bases)) => {
            for base in bases.into_iter().rev().filter(|base| matches!(base, Node::Mapping(_))) {
                insert(mapping, key, base);
            }
        }
        (_, node) => {
            mapping.retain(|(earlier, _)| earlier != key);
            mapping.push((key.to_owned(), node));
        }
    }
}
