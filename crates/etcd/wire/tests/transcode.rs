//! Compares JSON transcoding of every request and response with a full protobuf library.

use consensus::Rng;
use etcd_wire::pb::DESCRIPTORS;
use etcd_wire::pb::etcdserverpb::WatchResponse;
use etcd_wire::transcode::{
    JsonForm, JsonPieces, MessageType, MethodDescriptor, count_list_items, from_json, to_json,
};
use prost::Message;
use prost_reflect::{
    DescriptorPool, DeserializeOptions, DynamicMessage, Kind, MessageDescriptor, SerializeOptions,
};
use serde_json::{Map, Value, json};

fn pick<T: Clone>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.below(choices.len() as u64) as usize].clone()
}

/// Generates mostly valid values for `kind`, in every accepted representation.
fn any_value(rng: &mut Rng, kind: &Kind, depth: u32) -> Value {
    if rng.one_in(1, 40) {
        let edge_case = json!([
            null,
            true,
            -1,
            1.5,
            4_294_967_296_u64,
            1e19,
            1e30,
            "",
            "x",
            "-1",
            "a-_+",
            [],
            [null],
            [[]],
            {}
        ]);
        let edge_case = pick(rng, edge_case.as_array().unwrap());
        // Skip cases where grpc-gateway v1 deviates from the protobuf mapping. See
        // `accepts_input_of_both_gateway_versions`.
        let differs = matches!(
            (kind, &edge_case, depth),
            (Kind::Enum(_), Value::String(_), _)
                | (Kind::Bytes, Value::Array(_), _)
                | (_, Value::Null, 0)
        );
        if !differs {
            return edge_case;
        }
    }
    let valid = match kind {
        Kind::Message(kind) => return any_object(rng, kind, depth + 1),
        Kind::Enum(kind) => {
            kind.values().map(|value| json!(value.name())).chain([json!(1), json!(99)]).collect()
        }
        Kind::Bool => json!([true, false]),
        Kind::Int64 => {
            json!([0, -7, "12", "+3", 1e3, i64::MIN, i64::MAX.to_string(), i64::MAX as f64])
        }
        Kind::Uint64 => json!([0, 7, "12", 1e3, u64::MAX, u64::MAX.to_string(), u64::MAX as f64]),
        Kind::Uint32 => json!([0, 7, "12", u32::MAX]),
        Kind::String => json!(["", "ann", "<a href=\"\">\u{2028}\n\\é{["]),
        Kind::Bytes => json!(["", "Zm9v", "Zg==", "Zg", "Zh", "+/8=", "-_8"]),
        other => panic!("unsupported field kind {other:?}"),
    };
    pick(rng, valid.as_array().unwrap())
}

fn any_object(rng: &mut Rng, kind: &MessageDescriptor, depth: u32) -> Value {
    let mut object = Map::from_iter([("of_a_later_version".to_owned(), json!([{"a": 1}]))]);
    for field in kind.fields() {
        for name in [field.name(), field.json_name()] {
            if depth < 4 && rng.one_in(1, if field.containing_oneof().is_some() { 7 } else { 3 }) {
                let value = match field.is_list() && rng.one_in(20, 21) {
                    true => {
                        (0..rng.below(3)).map(|_| any_value(rng, &field.kind(), depth)).collect()
                    }
                    false => any_value(rng, &field.kind(), depth),
                };
                object.insert(name.to_owned(), value);
            }
        }
    }
    object.into()
}

/// Checks that both implementations agree on `text`, and returns whether it was accepted.
fn compare(ours: &'static MessageType, reference: &MessageDescriptor, text: &str) -> bool {
    let options = DeserializeOptions::new().deny_unknown_fields(false);
    let expected = DynamicMessage::deserialize_with_options(
        reference.clone(),
        &mut serde_json::Deserializer::from_str(text),
        &options,
    );
    let actual = from_json(ours, text.as_bytes());
    if expected.as_ref().is_err_and(|error| error.to_string().contains("oneof")) {
        return false;
    }
    assert_eq!(actual.is_ok(), expected.is_ok(), "{text}: {actual:?}, {expected:?}");
    let (Ok(actual), Ok(expected)) = (actual, expected) else { return false };
    let encoded = expected.encode_to_vec();
    assert_eq!(
        DynamicMessage::decode(reference.clone(), &actual[..]).unwrap().encode_to_vec(),
        encoded,
        "{text}"
    );
    let mut written = Vec::new();
    let options = SerializeOptions::new().use_proto_field_name(true).skip_default_fields(true);
    expected
        .serialize_with_options(&mut serde_json::Serializer::new(&mut written), &options)
        .unwrap();
    assert_eq!(
        to_json(ours, &encoded, JsonForm::Gateway),
        Some(etcd_wire::json::escape_html(String::from_utf8(written).unwrap()))
    );
    true
}

#[test]
fn every_method_matches_protobuf_json_mapping() {
    let mut rng = Rng::new(1);
    let mut accepted = 0;
    let mut rejected = 0;
    for service in DescriptorPool::decode(DESCRIPTORS).unwrap().services() {
        for method in service.methods() {
            let ours =
                MethodDescriptor::by_path(&format!("{}/{}", service.full_name(), method.name()))
                    .unwrap();
            assert_eq!(
                (ours.is_client_streaming, ours.is_server_streaming),
                (method.is_client_streaming(), method.is_server_streaming())
            );
            for (ours, reference) in [(ours.input, method.input()), (ours.output, method.output())]
            {
                assert_eq!(ours.name(), reference.full_name());
                for _ in 0..100 {
                    let text =
                        any_value(&mut rng, &Kind::Message(reference.clone()), 0).to_string();
                    *if compare(ours, &reference, &text) {
                        &mut accepted
                    } else {
                        &mut rejected
                    } += 1;
                }
            }
        }
    }
    assert!(accepted > 5_000 && rejected > 100, "{accepted}, {rejected}");
}

#[test]
fn watch_response_has_the_same_text_in_pieces_of_any_size() {
    let kind = MessageType::by_name("etcdserverpb.WatchResponse").unwrap();
    let kv = json!({"key": "aw==", "mod_revision": 300, "value": "eHh4".repeat(50), "lease": -1});
    let events = json!([
        {"kv": kv},
        {"type": "DELETE", "kv": {"key": "a2s="}, "prev_kv": kv},
        {"kv": {}},
        {},
    ]);
    for response in [
        json!({"header": {"revision": 300}, "watch_id": 7, "fragment": true, "events": events}),
        json!({"header": {}, "canceled": true, "cancel_reason": "\"é\""}),
    ] {
        let message = from_json(kind, response.to_string().as_bytes()).unwrap();
        let message = WatchResponse::decode(&message[..]).unwrap().encode_to_vec();
        let expected = to_json(kind, &message, JsonForm::Gateway).unwrap();

        for piece_bytes in 1..=message.len() {
            let mut text = String::new();
            let mut pieces = JsonPieces::begin(kind, message.len(), &mut text);
            for piece in message.chunks(piece_bytes) {
                let mut part = String::new();
                pieces.write(piece, &mut part).unwrap();
                text += &part;
            }
            assert_eq!(text, expected, "in pieces of {piece_bytes} bytes");
        }
    }
}

#[test]
fn error_includes_field_and_expected_type() {
    let error = |text: &str| {
        from_json(MessageType::by_name("etcdserverpb.TxnRequest").unwrap(), text.as_bytes())
            .unwrap_err()
            .to_string()
    };
    let lease = error(r#"{"success":[{"requestPut":{"lease":"soon"}}]}"#);
    assert!(lease.contains("expected a signed 64-bit integer for lease at line 1"), "{lease}");
    assert!(error(r#"{"success":{}}"#).contains("expected a list for success"));
    assert!(error(&r#"{"success":[{"request_txn":"#.repeat(1_000)).contains("recursion limit"));
}

#[test]
fn invalid_message_yields_no_json() {
    let kind = MessageType::by_name("etcdserverpb.PutRequest").unwrap();
    for bytes in [&[0x0a, 5, 1][..], &[0x08, 1], &[0x0d, 0, 0, 0, 0]] {
        assert_eq!(to_json(kind, bytes, JsonForm::Gateway), None, "{bytes:?}");
    }
}

#[test]
fn accepts_input_of_both_gateway_versions() {
    let parse = |text: &str| {
        let bytes =
            from_json(MessageType::by_name("etcdserverpb.Compare").unwrap(), text.as_bytes());
        bytes.map(|bytes| etcd_wire::pb::etcdserverpb::Compare::decode(&bytes[..]).unwrap())
    };
    for (spelling, canonical) in [
        ("null", "{}"),
        (r#"{"key":"Zm\r\n9v\n"}"#, r#"{"key":"Zm9v"}"#),
        (r#"{"key":[102,111,111]}"#, r#"{"key":"Zm9v"}"#),
        (r#"{"result":3.0}"#, r#"{"result":"NOT_EQUAL"}"#),
        (r#"{"lease":" 7 "}"#, r#"{"lease":7}"#),
        (r#"{"lease":"-9.007199254740993e15"}"#, r#"{"lease":-9007199254740993}"#),
        (r#"{"value":"MQ==","version":0}"#, r#"{"value":"MQ=="}"#),
    ] {
        assert_eq!(parse(spelling).expect(spelling), parse(canonical).unwrap(), "{spelling}");
    }
    for invalid in
        [r#"{"lease":"1.5"}"#, r#"{"lease":"1e99"}"#, r#"{"lease":".-1e2"}"#, r#"{"key":[256]}"#]
    {
        assert!(parse(invalid).is_err(), "{invalid}");
    }
}

#[test]
fn unknown_enum_name_is_rejected() {
    for message in DescriptorPool::decode(DESCRIPTORS).unwrap().all_messages() {
        for field in message.fields() {
            let Kind::Enum(kind) = field.kind() else { continue };
            for name in [&kind.default_value().name().to_lowercase(), "", "1"] {
                let text = json!({ field.name(): if field.is_list() { json!([name]) } else { json!(name) } }).to_string();
                let error =
                    from_json(MessageType::by_name(message.full_name()).unwrap(), text.as_bytes())
                        .unwrap_err()
                        .to_string();
                assert!(error.contains(kind.default_value().name()), "{text}: {error}");
            }
        }
    }
}

#[test]
fn list_items_are_counted_despite_unknown_fields_and_bad_lengths() {
    let count =
        |bytes| count_list_items(MessageType::by_name("etcdserverpb.TxnRequest").unwrap(), bytes);
    assert_eq!(count(&[0x7d, 0, 0, 0, 0, 0x7b, 0x7c, 0x12, 0]), 1);
    assert_eq!(count(&[0x12, 6, 0x22, 4, 0x12, 0, 0x0a, 0]), 3);
    assert_eq!(count(&[0x12, 1, 0x22, 4, 0x12, 0, 0x0a, 0]), 3);
}
