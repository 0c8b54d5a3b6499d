//! HTTP response bodies: a complete text, or one that is generated page by page as the client reads
//! it.

use crate::clients::Clients;
use crate::four_letter_words::{ListSink, PathList, SessionOrPath};
use bytes::Bytes;
use http_body_util::Full;
use hyper::body::{Body, Frame, SizeHint};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Response, StatusCode};
use std::convert::Infallible;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use tokio::sync::mpsc;
use tokio::task::{spawn_blocking, yield_now};
use zookeeper_storage::SnapshotBackupReader;

/// Maximum number of file chunks buffered for the client.
const BUFFERED_CHUNKS_MAX: usize = 4;

/// A JSON text with an optional placeholder field for a potentially long list.
pub(super) struct TextWithList {
    pub(super) text: String,
    /// The name of the field that is left empty in `text`, and the list to insert there.
    pub(super) list: Option<(&'static str, PathList)>,
}

impl From<String> for TextWithList {
    fn from(text: String) -> TextWithList {
        TextWithList { text, list: None }
    }
}

pub(super) enum ResponseBody {
    Complete(Full<Bytes>),
    Paged(PagedBody),
    File(FileChunks),
}

/// The unsent part of a file. After a read error, the client sees a truncated body.
pub(super) struct FileChunks {
    chunks: mpsc::Receiver<Bytes>,
    remaining_bytes: u64,
}

/// The unsent part of a body that is generated page by page.
pub(super) struct PagedBody {
    clients: Rc<Clients>,
    list: Option<PathList>,
    fields: JsonFieldWriter,
    /// The text that follows the list.
    suffix: String,
    /// Yields to other tasks before the next page.
    yield_point: Pin<Box<dyn Future<Output = ()>>>,
}

impl ResponseBody {
    pub(super) fn new(
        clients: &Rc<Clients>,
        TextWithList { mut text, list }: TextWithList,
    ) -> ResponseBody {
        let insert_at = list.and_then(|(name, list)| {
            let field = format!("\"{name}\" : {{");
            Some((text.find(&field)? + field.len(), list))
        });
        // The response to a rejected command has no placeholder field.
        let Some((insert_at, mut list)) = insert_at else {
            return ResponseBody::Complete(Full::from(text));
        };
        let suffix = text.split_off(insert_at);
        let mut fields = JsonFieldWriter { text, has_fields: false, has_values: false };
        if list.write_page(clients, &mut fields) {
            return ResponseBody::Paged(PagedBody {
                clients: clients.clone(),
                list: Some(list),
                fields,
                suffix,
                yield_point: Box::pin(yield_now()),
            });
        }
        ResponseBody::Complete(Full::from(fields.finish(&suffix)))
    }
}

impl ResponseBody {
    /// Streams a file, with backpressure from the client.
    pub(super) fn file(mut file: SnapshotBackupReader) -> ResponseBody {
        let (sender, chunks) = mpsc::channel(BUFFERED_CHUNKS_MAX);
        let remaining_bytes = file.length();
        spawn_blocking(move || {
            while let Ok(Some(chunk)) = file.next_chunk() {
                if sender.blocking_send(chunk).is_err() {
                    return;
                }
            }
        });
        ResponseBody::File(FileChunks { chunks, remaining_bytes })
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        match self.get_mut() {
            ResponseBody::Complete(text) => Pin::new(text).poll_frame(context),
            ResponseBody::Paged(paged) => {
                let page = ready!(paged.poll_page(context));
                Poll::Ready(page.map(|page| Ok(Frame::data(page.into()))))
            }
            ResponseBody::File(file) => {
                let chunk = ready!(file.chunks.poll_recv(context));
                file.remaining_bytes = file
                    .remaining_bytes
                    .saturating_sub(chunk.as_ref().map_or(0, Bytes::len) as u64);
                Poll::Ready(chunk.map(|chunk| Ok(Frame::data(chunk))))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            ResponseBody::Complete(text) => text.is_end_stream(),
            ResponseBody::Paged(paged) => paged.list.is_none(),
            ResponseBody::File(file) => file.remaining_bytes == 0,
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            ResponseBody::Complete(text) => text.size_hint(),
            ResponseBody::Paged(_) => SizeHint::default(),
            ResponseBody::File(file) => SizeHint::with_exact(file.remaining_bytes),
        }
    }
}

impl PagedBody {
    fn poll_page(&mut self, context: &mut Context<'_>) -> Poll<Option<String>> {
        let Some(list) = &mut self.list else { return Poll::Ready(None) };
        ready!(self.yield_point.as_mut().poll(context));
        self.yield_point = Box::pin(yield_now());
        if list.write_page(&self.clients, &mut self.fields) {
            return Poll::Ready(Some(std::mem::take(&mut self.fields.text)));
        }
        self.list = None;
        Poll::Ready(Some(self.fields.finish(&self.suffix)))
    }
}

/// Writes named lists as the fields of a JSON object, for the rest of the response.
struct JsonFieldWriter {
    text: String,
    has_fields: bool,
    has_values: bool,
}

impl JsonFieldWriter {
    /// Returns the buffered text, the closing bracket and `suffix`.
    fn finish(&mut self, suffix: &str) -> String {
        let mut text = std::mem::take(&mut self.text);
        if self.has_fields {
            text += "\n    ]\n  ";
        }
        text + suffix
    }
}

impl ListSink for JsonFieldWriter {
    fn heading(&mut self, name: SessionOrPath<'_>) {
        if self.has_fields {
            self.text += "\n    ],";
        }
        self.has_fields = true;
        self.has_values = false;
        self.text += "\n    ";
        match name {
            SessionOrPath::Session(id) => self.text += &format!("\"{id}\""),
            SessionOrPath::Path(path) => self.text += &quoted(path),
        }
        self.text += " : [";
    }

    fn line(&mut self, name: SessionOrPath<'_>) {
        self.text += if self.has_values { ",\n      " } else { "\n      " };
        self.has_values = true;
        match name {
            SessionOrPath::Session(id) => self.text += &id.to_string(),
            SessionOrPath::Path(path) => self.text += &quoted(path),
        }
    }

    fn len(&self) -> usize {
        self.text.len()
    }
}

fn quoted(path: &str) -> String {
    serde_json::Value::from(path).to_string()
}

pub(super) fn text_response(
    clients: &Rc<Clients>,
    status: StatusCode,
    content_type: &'static str,
    text: impl Into<TextWithList>,
) -> Response<ResponseBody> {
    let mut response = Response::new(ResponseBody::new(clients, text.into()));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

#[cfg(test)]
mod tests {
    use super::super::json::to_text;
    use super::*;
    use serde_json::json;

    #[test]
    fn field_writer_matches_json_formatter() {
        let mut fields = JsonFieldWriter {
            text: "{\n  \"paths\" : {".to_owned(),
            has_fields: false,
            has_values: false,
        };
        for (path, sessions) in [("/\"a\"\\\u{1}é", vec![1, -2]), ("/b", vec![3])] {
            fields.heading(SessionOrPath::Path(path));
            sessions.into_iter().for_each(|session| fields.line(SessionOrPath::Session(session)));
        }
        let text = fields.finish("},\n  \"error\": null\n}");
        let value = json!({ "paths": { "/\"a\"\\\u{1}é": [1, -2], "/b": [3] }, "error": null });
        assert_eq!(serde_json::from_str::<serde_json::Value>(&text).expect("valid JSON"), value);
        let pretty = to_text(&json!({ "paths": value["paths"] }));
        assert!(text.starts_with(pretty.trim_end_matches("\n}")), "{text}\n{pretty}");
    }
}
