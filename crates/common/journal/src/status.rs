//! Events in the `decisions` list of `/quorate/status`.

use crate::{Event, legacy};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// A recent event of a running member.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(from = "AnyRelease")]
pub struct StatusEvent {
    /// Milliseconds since the Unix epoch.
    pub wall_ms: u64,
    /// For display only.
    pub text: String,
    pub event: Event,
}

/// Earlier releases omit the event, and later ones may extend it.
#[derive(Deserialize)]
struct AnyRelease {
    wall_ms: u64,
    text: String,
    event: Option<Value>,
}

impl From<AnyRelease> for StatusEvent {
    fn from(AnyRelease { wall_ms, text, event }: AnyRelease) -> StatusEvent {
        let event = event.as_ref().map_or_else(|| legacy::event(&text), Event::from_json);
        StatusEvent { wall_ms, text, event }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_is_interpreted_only_if_the_event_is_missing() {
        for (field, expected) in [
            ("", Event::StopRequested),
            (r#","event":{"kind":"paused","elapsed_ms":7}"#, Event::Paused { elapsed_ms: 7 }),
            (r#","event":{"kind":"future"}"#, Event::Unknown),
        ] {
            // The text is a frozen legacy phrase.
            let json = format!(r#"{{"wall_ms":1,"text":"was told to stop"{field}}}"#);
            assert_eq!(serde_json::from_str::<StatusEvent>(&json).unwrap().event, expected);
        }
    }
}
