//! Events in the `decisions` list of `/quorate/status`.

use crate::Event;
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

/// Later releases may extend the event.
#[derive(Deserialize)]
struct AnyRelease {
    wall_ms: u64,
    text: String,
    event: Value,
}

impl From<AnyRelease> for StatusEvent {
    fn from(AnyRelease { wall_ms, text, event }: AnyRelease) -> StatusEvent {
        StatusEvent { wall_ms, text, event: Event::from_json(&event) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_of_a_later_release_is_unknown() {
        for (event, expected) in [
            (r#"{"kind":"paused","elapsed_ms":7}"#, Event::Paused { elapsed_ms: 7 }),
            (r#"{"kind":"future"}"#, Event::Unknown),
        ] {
            let json = format!(r#"{{"wall_ms":1,"text":"","event":{event}}}"#);
            assert_eq!(serde_json::from_str::<StatusEvent>(&json).unwrap().event, expected);
        }
    }
}
