//! Scripts read the journal, so its kinds, reasons and fields keep their names.

use journal::Event;
use serde_json::Value;

#[test]
fn released_events_are_read_and_written_with_the_same_fields() {
    for line in include_str!("released_events.jsonl").lines() {
        let released: Value = serde_json::from_str(line).unwrap();
        let event: Event = serde_json::from_str(line).expect(line);
        let written = serde_json::to_value(event).unwrap();

        // A later release may add fields.
        for (name, value) in released.as_object().unwrap() {
            assert_eq!(written[name], *value, "{line}");
        }
    }
}
