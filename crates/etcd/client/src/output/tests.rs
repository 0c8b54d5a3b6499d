use super::*;
use etcd_wire::pb::etcdserverpb::{self as pb, response_op};
use etcd_wire::pb::mvccpb::KeyValue;

fn printed(format: Format, print: impl FnOnce(&mut Printer) -> Result) -> String {
    String::from_utf8(
        Printer::new(Dialect::Quorate, format, false).capture(print).expect("a supported format"),
    )
    .expect("UTF-8")
}

fn range(pairs: &[(&'static str, &'static str)], count: i64) -> pb::RangeResponse {
    let template =
        KeyValue { create_revision: 2, mod_revision: 3, version: 2, ..Default::default() };
    let kvs = pairs
        .iter()
        .map(|&(key, value)| KeyValue { key: key.into(), value: value.into(), ..template })
        .collect();
    pb::RangeResponse {
        header: Some(pb::ResponseHeader { revision: 3, ..Default::default() }),
        kvs,
        count,
        more: false,
    }
}

fn member(id: u64, name: &str, peer_url: &str) -> pb::Member {
    pb::Member {
        id,
        name: name.to_owned(),
        peer_ur_ls: vec![peer_url.to_owned()],
        ..Default::default()
    }
}

#[test]
fn the_simple_format_prints_the_selected_parts() {
    use Selection::{Count, Keys, Pairs, Values};
    for (selection, text) in
        [(Pairs, "a\n1\nb\n2\n"), (Keys, "a\nb\n"), (Values, "1\n2\n"), (Count, "2\n")]
    {
        assert_eq!(
            printed(Format::Simple, |printer| printer
                .range(&range(&[("a", "1"), ("b", "2")], 2), selection)),
            text
        );
    }
}

#[test]
fn columns_are_aligned_and_escaped() {
    let text = printed(Format::Columns, |printer| {
        printer.range(&range(&[("long/key", "1\n2")], 5), Selection::Pairs)
    });
    assert_eq!(
        text,
        "KEY       VALUE  CREATED  MODIFIED  VERSION  LEASE\nlong/key  1\\n2   2        3         \
         2\n4 more\n"
    );
}

#[test]
fn bordered_tables_center_headings_and_right_align_cells() {
    let expected = "\
+-----------------+--------+
|    ENDPOINT     | HEALTH |
+-----------------+--------+
| 127.0.0.1:12600 |   true |
+-----------------+--------+
";
    assert_eq!(
        table::bordered(["endpoint", "health"], &[["127.0.0.1:12600", "true"].map(str::to_owned)]),
        expected
    );
}

#[test]
fn json_uses_base64_and_omits_default_values() {
    let text = printed(Format::Json, |printer| {
        printer.range(&range(&[("foo", "bar")], 1), Selection::Pairs)
    });
    let kv = r#"{"create_revision":2,"key":"Zm9v","mod_revision":3,"value":"YmFy","version":2}"#;
    assert_eq!(text.trim_end(), format!(r#"{{"count":1,"header":{{"revision":3}},"kvs":[{kv}]}}"#));
}

#[test]
fn json_encodes_integers_and_oneofs_as_go_does() {
    let header = Some(pb::ResponseHeader { cluster_id: u64::MAX, ..Default::default() });
    let put = pb::ResponseOp {
        response: Some(response_op::Response::ResponsePut(pb::PutResponse::default())),
    };
    assert_eq!(
        json::response(&pb::TxnResponse { header, succeeded: true, responses: vec![put] }),
        r#"{"header":{"cluster_id":18446744073709551615},"succeeded":true,"responses":[{"Response":{"response_put":{}}}]}"#
    );
}

#[test]
fn the_overview_shows_roles_and_failed_endpoints() {
    let header = |member_id| Some(pb::ResponseHeader { member_id, ..Default::default() });
    let status =
        |id, leader| Some(pb::StatusResponse { header: header(id), leader, ..Default::default() });
    let statuses = [status(1, 1), status(2, 1), status(3, 0), None].map(|status| EndpointRow {
        endpoint: "a".to_owned(),
        status,
        storage: String::new(),
    });
    let table = printed(Format::Columns, |printer| printer.overview(&statuses, None));
    let column = table.find("ROLE").expect("a heading");
    let roles: Vec<_> = table
        .trim_end()
        .lines()
        .skip(1)
        .filter_map(|line| line[column..].split("  ").next())
        .collect();
    assert_eq!(roles, ["leader", "follower", "no leader", "down"], "{table}");
    assert_eq!(
        printed(Format::Simple, |printer| printer.overview(&statuses, None)).lines().count(),
        3
    );
}

#[test]
fn the_member_list_matches_etcdctl() {
    let members = vec![pb::Member {
        client_ur_ls: vec!["http://c:1".to_owned()],
        ..member(0xab, "m1", "http://p:1")
    }];
    let text = printed(Format::Simple, |printer| {
        printer.members(&pb::MemberListResponse { header: None, members })
    });
    assert_eq!(text, "ab, started, m1, http://p:1, http://c:1, false\n");
}

#[test]
fn the_start_command_lists_all_members_and_derives_the_client_port() {
    let members = [
        member(1, "m1", "http://a:2380"),
        member(2, "", "http://b:2480"),
        member(3, "", "http://[::1]:2580"),
    ];
    let command = member::start_command("m3", &members[2], &members);
    assert!(
        command
            .contains("--initial-cluster 'm1=http://a:2380,2=http://b:2480,m3=http://[::1]:2580' "),
        "{command}"
    );
    assert!(command.contains("--listen-client-urls 'http://[::1]:2579'"), "{command}");
}

#[test]
fn the_start_command_does_not_listen_on_a_dns_name() {
    let members = [member(1, "", "http://m2.example:2380")];
    let command = member::start_command("m2", &members[0], &members);
    assert!(
        command
            .contains("-peer-urls http://m2.example:2380 --listen-peer-urls http://0.0.0.0:2380 "),
        "{command}"
    );
    assert!(
        command.contains(
            "-client-urls http://m2.example:2379 --listen-client-urls http://0.0.0.0:2379\n"
        ),
        "{command}"
    );
}
