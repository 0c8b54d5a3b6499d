//! Keeps the short pauses of a busy machine from displacing other events. The journal has all of
//! them.

use journal::{Event, StatusEvent};
use std::collections::VecDeque;

/// Maximum number of events in a member's status, and of short pauses among them.
const EVENTS_MAX: usize = 64;
const SHORT_PAUSES_MAX: usize = 8;
/// Minimum duration of a pause that is displayed even without a consequence.
const LONG_PAUSE_MS: u64 = 500;
/// Maximum time from a pause to an election that it may explain.
const CONSEQUENCE_MS: u64 = 1_000;

/// Appends to the recent events of a member's status.
pub fn push_event(events: &mut VecDeque<StatusEvent>, event: StatusEvent) {
    events.push_back(event);
    let oldest_pause = events
        .iter()
        .enumerate()
        .filter(|(_, event)| is_short_pause(&event.event))
        .nth_back(SHORT_PAUSES_MAX);
    if let Some((index, _)) = oldest_pause {
        events.remove(index);
    } else if events.len() > EVENTS_MAX {
        events.pop_front();
    }
}

/// Omits the short pauses that were not followed by an election.
pub fn displayed_events(events: &[StatusEvent]) -> impl Iterator<Item = &StatusEvent> {
    events.iter().filter(|event| {
        let is_consequence = |later: &StatusEvent| {
            matches!(
                later.event,
                Event::SteppedDown { .. } | Event::Campaigned { .. } | Event::Looking { .. }
            ) && (event.wall_ms..=event.wall_ms + CONSEQUENCE_MS).contains(&later.wall_ms)
        };
        !is_short_pause(&event.event) || events.iter().any(is_consequence)
    })
}

/// Whether the event is a pause that the default timeouts tolerate.
pub fn is_short_pause(event: &Event) -> bool {
    matches!(event, Event::Paused { elapsed_ms: ..LONG_PAUSE_MS })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_pauses_displace_nothing_and_are_displayed_only_before_an_election() {
        let mut events = VecDeque::new();
        let mut push = |wall_ms, event| {
            push_event(&mut events, StatusEvent { wall_ms, text: String::new(), event })
        };
        push(1, Event::StopRequested);
        push(2, Event::Paused { elapsed_ms: 3_000 });
        (1..=200).for_each(|number| push(number * 2_000, Event::Paused { elapsed_ms: 50 }));
        push(400_010, Event::Looking { round: 1, candidate: None });
        let times: Vec<u64> =
            displayed_events(events.make_contiguous()).map(|event| event.wall_ms).collect();
        assert_eq!(times, [1, 2, 400_000, 400_010]);
    }
}
