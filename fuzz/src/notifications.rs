//! The election port: initial messages, notifications and their embedded configuration strings.

use bytes::BytesMut;
use zookeeper_wire::config::Ensemble;
use zookeeper_wire::election::{InitialMessage, encode, frame, notification};

pub(crate) fn run(data: &[u8]) {
    let mut buffer = BytesMut::from(data);
    if let Ok(Some(initial)) = InitialMessage::decode(&mut buffer)
        && !initial.addresses.is_empty()
    {
        let mut round_trip = BytesMut::from(&initial.encode()[..]);
        assert_eq!(InitialMessage::decode(&mut round_trip), Ok(Some(initial)));
    }
    let mut buffer = BytesMut::from(data);
    while let Ok(Some(payload)) = frame(&mut buffer) {
        let Ok(received) = notification(&payload) else { continue };
        let configuration = received.configuration.unwrap_or_default();
        if let Ok(text) = std::str::from_utf8(&configuration)
            && let Ok(ensemble) = text.parse::<Ensemble>()
        {
            assert_eq!(ensemble.to_string().parse(), Ok(ensemble));
        }
        let round_trip = encode(&received.notification, &configuration).slice(4..);
        let round_trip = notification(&round_trip).expect("decode re-encoded notification");
        assert_eq!(
            (round_trip.notification, round_trip.configuration),
            (received.notification, Some(configuration))
        );
    }
    if let Ok(text) = std::str::from_utf8(data)
        && let Ok(ensemble) = text.parse::<Ensemble>()
    {
        let _ = ensemble.configuration();
        assert_eq!(ensemble.to_string().parse(), Ok(ensemble));
    }
}
