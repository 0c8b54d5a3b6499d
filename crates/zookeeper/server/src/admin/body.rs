//! HTTP response bodies: a complete text, or one that is generated page by page as the client reads it.

use crate::clients::Clients;
use crate::four_letter_words::{ListSink, PathListCursor, SessionOrPath};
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
const PIECES: usize = 4;

/// A JSON text with an optional placeholder field for a potentially long list.
pub(super) struct TextWithList {
    pub(super) text: String,
    /// The name of the field that is left empty in `text`, and the list to insert there.
    pub(super) list: Option<(&'static str, PathListCursor)>,
}

impl From<String> for TextWithList {
    fn from(text: String) -> TextWithList {
        TextWithList { text, list: None }
    }
}

pub(super) enum ResponseBody {
    Whole(Full<Bytes>),
    Long(RemainingBody),
    File(FilePieces),
}

/// The unsent part of a file. After a read error, the client sees a truncated body.
pub(super) struct FilePieces {
    pieces: mpsc::Receiver<Bytes>,
    left: u64,
}

/// The unsent part of a body that is generated page by page.
pub(super) struct RemainingBody {
    clients: Rc<Clients>,
    list: Option<PathListCursor>,
    fields: JsonFieldWriter,
    /// The text that follows the list.
    end: String,
    /// Yields to other tasks before the next page.
    rest: Pin<Box<dyn Future<Output = ()>>>,
}

impl ResponseBody {
    pub(super) fn new(clients: &Rc<Clients>, TextWithList { mut text, list }: TextWithList) -> ResponseBody {
        let place = list.and_then(|(name, list)| {
            let field = format!("\"{name}\" : {{");
            Some((text.find(&field)? + field.len(), list))
        });
        // The response to a rejected command has no placeholder field.
        let Some((place, mut list)) = place else { return ResponseBody::Whole(Full::from(text)) };
        let end = text.split_off(place);
        let mut fields = JsonFieldWriter { text, has_fields: false, has_values: false };
        if list.tell(clients, &mut fields) {
            return ResponseBody::Long(RemainingBody {
                clients: clients.clone(),
                list: Some(list),
                fields,
                end,
                rest: Box::pin(yield_now()),
            });
        }
        ResponseBody::Whole(Full::from(fields.finish(&end)))
    }
}

impl ResponseBody {
    /// Streams a file, with backpressure from the client.
    pub(super) fn file(mut file: SnapshotBackupReader) -> ResponseBody {
        let (feed, pieces) = mpsc::channel(PIECES);
        let left = file.length();
        spawn_blocking(move || {
            while let Ok(Some(piece)) = file.next_piece() {
                if feed.blocking_send(piece).is_err() {
                    return;
                }
            }
        });
        ResponseBody::File(FilePieces { pieces, left })
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        match self.get_mut() {
            ResponseBody::Whole(text) => Pin::new(text).poll_frame(context),
            ResponseBody::Long(long) => {
                let page = ready!(long.poll_page(context));
                Poll::Ready(page.map(|page| Ok(Frame::data(page.into()))))
            }
            ResponseBody::File(file) => {
                let piece = ready!(file.pieces.poll_recv(context));
                file.left = file.left.saturating_sub(piece.as_ref().map_or(0, Bytes::len) as u64);
                Poll::Ready(piece.map(|piece| Ok(Frame::data(piece))))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            ResponseBody::Whole(text) => text.is_end_stream(),
            ResponseBody::Long(long) => long.list.is_none(),
            ResponseBody::File(file) => file.left == 0,
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            ResponseBody::Whole(text) => text.size_hint(),
            ResponseBody::Long(_) => SizeHint::default(),
            ResponseBody::File(file) => SizeHint::with_exact(file.left),
        }
    }
}

impl RemainingBody {
    fn poll_page(&mut self, context: &mut Context<'_>) -> Poll<Option<String>> {
        let Some(list) = &mut self.list else { return Poll::Ready(None) };
        ready!(self.rest.as_mut().poll(context));
        self.rest = Box::pin(yield_now());
        if list.tell(&self.clients, &mut self.fields) {
            return Poll::Ready(Some(std::mem::take(&mut self.fields.text)));
        }
        self.list = None;
        Poll::Ready(Some(self.fields.finish(&self.end)))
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
    fn finish(&mut self, end: &str) -> String {
        let mut text = std::mem::take(&mut self.text);
        if self.has_fields {
            text += "\n    ]\n  ";
        }
        text + end
    }
}

impl ListSink for JsonFieldWriter {
    fn heading(&mut self, name: SessionOrPath<'_>) {
        if self.has_fields {
            self.text += "\n    ],";
        }
        (self.has_fields, self.has_values) = (true, false);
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

pub(super) fn text_of(
    clients: &Rc<Clients>,
    status: StatusCode,
    kind: &'static str,
    text: impl Into<TextWithList>,
) -> Response<ResponseBody> {
    let mut response = Response::new(ResponseBody::new(clients, text.into()));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

#[cfg(test)]
mod tests {
    use super::super::json::to_text;
    use super::*;
    use serde_json::json;

    #[test]
    fn fields_are_written_as_any_other_json() {
        let mut fields = JsonFieldWriter { text: "{\n  \"paths\" : {".to_owned(), has_fields: false, has_values: false };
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
