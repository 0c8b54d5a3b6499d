//! The headers of a request, as Go's gRPC server takes them.
//!
//! Go ignores most headers that HTTP/2 forbids. It does not look at `:authority` either, so clients write there what they like: gRPC's C core
//! all members' addresses (`a:2379,b:2379`), clientv3 3.4 a URL, 3.5.0 `#initially=[a:2379]`.

use http::header::{HOST, HeaderName, HeaderValue};
use http::uri::PathAndQuery;
use http::{Method, Request, Uri, Version};

/// What a header counts beside its text, in tables and lists (RFC 7541 §4.1).
const OVERHEAD: usize = 32;

/// A request may have so many fields. One byte of a block is enough for one, and each takes 72 here.
const FIELDS_MAX: usize = 256;

/// A header. It is validated once, when the client first sends it.
#[derive(Clone, Debug)]
pub(crate) struct Header {
    pub(crate) name: ClassifiedName,
    /// `None`: it has bytes that no value may have.
    value: Option<HeaderValue>,
    value_bytes: usize,
}

/// The name of a header.
#[derive(Clone, Debug)]
pub(crate) struct ClassifiedName {
    kind: HeaderKind,
    bytes: usize,
}

#[derive(Clone, Debug)]
enum HeaderKind {
    Method,
    Path,
    Authority,
    Field(HeaderName),
    /// The call goes on without it.
    Ignored,
    /// It ends the call.
    Refused,
}

impl ClassifiedName {
    pub(crate) fn new(name: &[u8]) -> ClassifiedName {
        let kind = match name {
            b":method" => HeaderKind::Method,
            b":path" => HeaderKind::Path,
            b":authority" => HeaderKind::Authority,
            b":scheme" | b"te" | b"content-length" => HeaderKind::Ignored,
            b"keep-alive" | b"proxy-connection" | b"transfer-encoding" | b"upgrade" => HeaderKind::Ignored,
            b"connection" => HeaderKind::Refused,
            _ => HeaderName::from_lowercase(name).map_or(HeaderKind::Refused, HeaderKind::Field),
        };
        ClassifiedName { kind, bytes: name.len() }
    }
}

impl Header {
    pub(crate) fn new(name: ClassifiedName, value: &[u8]) -> Header {
        Header { name, value: HeaderValue::from_bytes(value).ok(), value_bytes: value.len() }
    }

    /// One of the static table: its copies share no counter between threads.
    pub(crate) fn fixed(name: &'static str, value: &'static str) -> Header {
        Header {
            name: ClassifiedName::new(name.as_bytes()),
            value: Some(HeaderValue::from_static(value)),
            value_bytes: value.len(),
        }
    }

    /// What it counts in tables and lists.
    pub(crate) fn bytes(&self) -> usize {
        self.name.bytes + self.value_bytes + OVERHEAD
    }
}

/// The headers of a request.
#[derive(Debug)]
pub struct Head {
    method: Method,
    path: HeaderValue,
    authority: Option<HeaderValue>,
    fields: Vec<(HeaderName, HeaderValue)>,
}

impl Head {
    /// The path and the query, as they were sent.
    pub fn path(&self) -> &[u8] {
        self.path.as_bytes()
    }

    /// All but the pseudo-headers, in the order in which they were sent.
    pub fn fields(&self) -> &[(HeaderName, HeaderValue)] {
        &self.fields
    }

    /// A request as HTTP/1.1 would have brought it. `None`: the path cannot be read.
    pub fn into_request(self) -> Option<Request<()>> {
        let path = match self.path() {
            path if path.starts_with(b"/") || path == b"*" => PathAndQuery::try_from(path),
            path => PathAndQuery::try_from([b"/", path].concat()),
        };
        let mut request = Request::new(());
        (*request.method_mut(), *request.version_mut()) = (self.method, Version::HTTP_2);
        *request.uri_mut() = Uri::from(path.ok()?);
        for (name, value) in self.fields {
            request.headers_mut().try_append(name, value).ok()?;
        }
        if let Some(authority) = self.authority {
            request.headers_mut().try_insert(HOST, authority).ok()?;
        }
        Some(request)
    }
}

/// Makes a [`Head`] of headers.
pub(crate) struct HeadBuilder {
    method: Option<Method>,
    path: Option<HeaderValue>,
    authority: Option<HeaderValue>,
    fields: Vec<(HeaderName, HeaderValue)>,
    /// So many bytes may still come. `None`: the call is refused.
    room: Option<usize>,
}

impl HeadBuilder {
    pub(crate) fn new(bytes_max: usize) -> HeadBuilder {
        HeadBuilder { method: None, path: None, authority: None, fields: Vec::new(), room: Some(bytes_max) }
    }

    pub(crate) fn add(&mut self, header: &Header) {
        // One byte may stand for 4 KB that were sent before, so the limit comes first.
        self.room = self.room.and_then(|room| room.checked_sub(header.bytes()));
        if self.room.is_none() {
            return;
        }
        match (&header.name.kind, &header.value) {
            (HeaderKind::Ignored, _) => {}
            (HeaderKind::Authority, value) => self.authority.clone_from(value),
            (HeaderKind::Method, Some(value)) if self.method.is_none() => match Method::from_bytes(value.as_bytes()) {
                Ok(method) => self.method = Some(method),
                Err(_) => self.room = None,
            },
            (HeaderKind::Path, Some(value)) if self.path.is_none() => self.path = Some(value.clone()),
            (HeaderKind::Field(name), Some(value)) if self.fields.len() < FIELDS_MAX => {
                self.fields.push((name.clone(), value.clone()))
            }
            _ => self.room = None,
        }
    }

    /// `None`: the request is malformed (RFC 9113 §8.1.1).
    pub(crate) fn finish(self) -> Option<Head> {
        self.room?;
        Some(Head { method: self.method?, path: self.path?, authority: self.authority, fields: self.fields })
    }
}
