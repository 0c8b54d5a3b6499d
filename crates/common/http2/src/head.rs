//! Validates request headers. gRPC calls follow the rules of Go's gRPC server; other requests
//! follow RFC 9113 §8.
//!
//! Go's gRPC ignores most headers that HTTP/2 forbids. It does not validate `:authority` either, so
//! clients send arbitrary values: gRPC's C core sends all member addresses (`a:2379,b:2379`),
//! clientv3 3.4 a URL, and 3.5.0 `#initially=[a:2379]`.

use http::header::{CONTENT_TYPE, HOST, HeaderName, HeaderValue};
use http::uri::PathAndQuery;
use http::{Method, Request, Uri, Version};

/// Per-header overhead in table and header list sizes (RFC 7541 §4.1).
const OVERHEAD: usize = 32;

/// Maximum number of header fields per request. A field can take 1 byte on the wire but takes 72 in
/// memory.
pub const FIELDS_MAX: usize = 256;

/// A header. It is validated once, when the client first sends it.
#[derive(Clone, Debug)]
pub(crate) struct Header {
    pub(crate) name: ClassifiedName,
    /// `None` if the value contains invalid bytes.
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
    Scheme,
    Te,
    ContentLength,
    /// Specific to HTTP/1.1 connections (§8.2.2).
    HopByHop,
    /// Makes the request malformed.
    Forbidden,
}

impl ClassifiedName {
    pub(crate) fn new(name: &[u8]) -> ClassifiedName {
        let kind = match name {
            b":method" => HeaderKind::Method,
            b":path" => HeaderKind::Path,
            b":authority" => HeaderKind::Authority,
            b":scheme" => HeaderKind::Scheme,
            b"te" => HeaderKind::Te,
            b"content-length" => HeaderKind::ContentLength,
            b"keep-alive" | b"proxy-connection" | b"transfer-encoding" | b"upgrade" => {
                HeaderKind::HopByHop
            }
            b"connection" => HeaderKind::Forbidden,
            _ => HeaderName::from_lowercase(name).map_or(HeaderKind::Forbidden, HeaderKind::Field),
        };
        ClassifiedName { kind, bytes: name.len() }
    }
}

impl Header {
    pub(crate) fn new(name: ClassifiedName, value: &[u8]) -> Header {
        Header { name, value: HeaderValue::from_bytes(value).ok(), value_bytes: value.len() }
    }

    /// Creates a static table entry. Its clones share no reference count across threads.
    pub(crate) fn from_static(name: &'static str, value: &'static str) -> Header {
        Header {
            name: ClassifiedName::new(name.as_bytes()),
            value: Some(HeaderValue::from_static(value)),
            value_bytes: value.len(),
        }
    }

    /// The size counted against the table and header list limits.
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
    is_grpc: bool,
    /// The expected body length.
    pub(crate) content_length: Option<u64>,
    /// Approximate size in memory.
    pub(crate) bytes: usize,
}

/// Whether a `content-type` is one of gRPC's.
pub fn is_grpc(content_type: &HeaderValue) -> bool {
    content_type.as_bytes().starts_with(b"application/grpc")
}

impl Head {
    /// Whether the request is a gRPC call.
    pub fn is_grpc(&self) -> bool {
        self.is_grpc
    }

    /// The value of the first field with this name.
    pub fn field(&self, field_name: &str) -> Option<&HeaderValue> {
        self.fields.iter().find(|(name, _)| name.as_str() == field_name).map(|(_, value)| value)
    }

    /// The raw path and query.
    pub fn path(&self) -> &[u8] {
        self.path.as_bytes()
    }

    /// The fields in wire order, excluding pseudo-headers.
    pub fn fields(&self) -> &[(HeaderName, HeaderValue)] {
        &self.fields
    }

    /// Converts to the equivalent of an HTTP/1.1 request. Returns `None` if the path is invalid.
    pub fn into_request(self) -> Option<Request<()>> {
        let path = match self.path() {
            path if path.starts_with(b"/") || path == b"*" => PathAndQuery::try_from(path),
            path => PathAndQuery::try_from([b"/", path].concat()),
        };
        let mut request = Request::new(());
        *request.method_mut() = self.method;
        *request.version_mut() = Version::HTTP_2;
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

/// Builds a [`Head`] from decoded headers.
#[derive(Default)]
pub(crate) struct HeadBuilder {
    method: Option<Method>,
    path: Option<HeaderValue>,
    authority: Option<HeaderValue>,
    has_scheme: bool,
    content_length: Option<u64>,
    fields: Vec<(HeaderName, HeaderValue)>,
    /// Number of headers other than pseudo-headers, including those that are not kept.
    field_count: usize,
    bytes: usize,
    bytes_max: usize,
    pub(crate) is_malformed: bool,
    /// The request breaks a rule that Go's gRPC server does not enforce.
    is_malformed_unless_grpc: bool,
}

impl HeadBuilder {
    pub(crate) fn new(bytes_max: usize) -> HeadBuilder {
        HeadBuilder { bytes_max, ..HeadBuilder::default() }
    }

    pub(crate) fn add(&mut self, header: &Header) {
        // Check the limit first: a one-byte index can expand to a 4 KB table entry.
        self.bytes = self.bytes.saturating_add(header.bytes());
        self.is_malformed =
            self.is_malformed || self.bytes > self.bytes_max || !self.accept(header);
    }

    fn accept(&mut self, header: &Header) -> bool {
        let Some(value) = &header.value else { return false };
        match &header.name.kind {
            HeaderKind::Forbidden => return false,
            // Pseudo-headers come first, and once each (§8.3).
            HeaderKind::Method | HeaderKind::Path | HeaderKind::Authority | HeaderKind::Scheme
                if self.field_count > 0 =>
            {
                return false;
            }
            HeaderKind::Method => {
                return Method::from_bytes(value.as_bytes())
                    .is_ok_and(|method| self.method.replace(method).is_none());
            }
            HeaderKind::Path => return self.path.replace(value.clone()).is_none(),
            HeaderKind::Authority => return self.authority.replace(value.clone()).is_none(),
            HeaderKind::Scheme => return !std::mem::replace(&mut self.has_scheme, true),
            HeaderKind::Te => self.is_malformed_unless_grpc |= value != "trailers",
            HeaderKind::HopByHop => self.is_malformed_unless_grpc = true,
            HeaderKind::ContentLength => {
                let length = value.to_str().ok().and_then(|length| length.parse().ok());
                self.content_length = self.content_length.or(length);
                self.is_malformed_unless_grpc |= length.is_none() || length != self.content_length;
            }
            HeaderKind::Field(name) => self.fields.push((name.clone(), value.clone())),
        }
        self.field_count += 1;
        self.field_count <= FIELDS_MAX
    }

    /// Trailers have no pseudo-headers (§8.1).
    pub(crate) fn is_valid_as_trailers(&self) -> bool {
        !self.is_malformed
            && !self.has_scheme
            && self.method.is_none()
            && self.path.is_none()
            && self.authority.is_none()
    }

    /// Returns `None` if the request is malformed (§8.1.1).
    pub(crate) fn finish(self) -> Option<Head> {
        let method = self.method?;
        let path = self.path?;
        let is_grpc = self
            .fields
            .iter()
            .find(|(name, _)| name == CONTENT_TYPE)
            .is_some_and(|(_, value)| is_grpc(value));
        let has_target = self.has_scheme && (path.as_bytes().starts_with(b"/") || path == "*");
        let is_valid =
            !self.is_malformed && (is_grpc || (has_target && !self.is_malformed_unless_grpc));
        let bytes = self.bytes.saturating_add(size_of_val(&self.fields[..]));
        let content_length = if is_grpc { None } else { self.content_length };
        is_valid.then_some(Head {
            method,
            path,
            authority: self.authority,
            fields: self.fields,
            is_grpc,
            content_length,
            bytes,
        })
    }
}
