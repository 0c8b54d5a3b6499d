//! HTTP-level tests of `quorate lab`, including cross-origin requests. The browser code is in
//! `crates/tools/lab/src/browser`.

use crate::support::quorate_binary;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// A `quorate lab` process on an ephemeral port.
pub struct Lab {
    process: Child,
    /// `127.0.0.1:PORT`
    pub address: String,
}

impl Drop for Lab {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Lab {
    pub fn start() -> Lab {
        let mut command = Command::new(quorate_binary());
        let mut process =
            command.args(["lab", "--port", "0"]).stdout(Stdio::piped()).spawn().expect("spawn lab");
        let mut line = String::new();
        BufReader::new(process.stdout.take().expect("stdout is piped"))
            .read_line(&mut line)
            .expect("read first line");
        let address = line
            .strip_prefix("http://")
            .and_then(|line| line.split_once('/'))
            .expect("first line is a URL")
            .0
            .to_owned();
        Lab { process, address }
    }

    /// Sends a request and returns the response's head and body.
    fn send(&self, request: &str, headers: &str, body: &str) -> (String, String) {
        let host = if headers.contains("host: ") {
            String::new()
        } else {
            format!("host: {}\r\n", self.address)
        };
        let mut stream = TcpStream::connect(&self.address).expect("connect to lab");
        stream.set_read_timeout(Some(Duration::from_secs(60))).expect("set read timeout");
        let length = body.len();
        let head = format!(
            "{request} HTTP/1.1\r\n{host}{headers}connection: close\r\ncontent-length: {length}\r\n\
             \r\n"
        );
        stream.write_all((head + body).as_bytes()).expect("send request");
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("read response");
        let (head, body) = response.split_once("\r\n\r\n").expect("response has a head");
        (head.to_owned(), body.to_owned())
    }

    fn json(&self, request: &str, body: &str) -> Value {
        let (head, body) = self.send(request, "", body);
        assert!(head.starts_with("HTTP/1.1 200"), "{request}: {head}\n{body}");
        serde_json::from_str(&body).expect("valid JSON")
    }
}

fn steps(recording: &Value) -> impl Iterator<Item = &Value> {
    recording["takes"]
        .as_array()
        .expect("`takes` is an array")
        .iter()
        .flat_map(|take| take["steps"].as_array().expect("`steps` is an array"))
}

fn last_members(recording: &Value) -> &Value {
    &steps(recording).last().expect("recording has a step")["moments"]
        .as_array()
        .expect("`moments` is an array")
        .last()
        .expect("`moments` is not empty")["members"]
}

#[test]
fn every_scenario_runs_to_completion() {
    let lab = Lab::start();
    let stories = lab.json("GET /stories", "");
    let ids: Vec<&str> = stories
        .as_array()
        .expect("response is an array")
        .iter()
        .filter_map(|story| story["id"].as_str())
        .collect();
    assert_eq!((ids.len(), ids[0]), (30, "R1"));
    for id in ids {
        let recording = lab.json(&format!("GET /story/{id}"), "");
        assert_eq!(recording["fault"], Value::Null, "{id}");
        for step in steps(&recording) {
            assert!(
                step["moments"].as_array().is_some_and(|moments| !moments.is_empty()),
                "{id}: {step}"
            );
        }
        if id == "R7" {
            // The page shows the leader's progress table in steps whose narration mentions
            // `matchIndex`.
            let mentions_match_index =
                |step: &&Value| step["en"].as_str().is_some_and(|text| text.contains("matchIndex"));
            assert!(
                steps(&recording)
                    .filter(mentions_match_index)
                    .any(|step| step["moments"].to_string().contains(r#""progress":"#))
            );
        }
        if id == "R1" {
            let members = last_members(&recording);
            assert_eq!(
                (&members[0]["role"], &members[1]["follows"], &members[2]["follows"]),
                (&json!("leader"), &json!(1), &json!(1))
            );
        }
    }
}

#[test]
fn custom_script_runs_and_exports() {
    let lab = Lab::start();
    let play = |commands: &[&str]| {
        lab.json("POST /play", &json!({ "protocol": "zab", "commands": commands }).to_string())
    };
    let recording = play(&[
        "cluster 3",
        "run 3s",
        "kill 3",
        "run 3s",
        "propose 1 \"</script><b>\"",
        "run 1s",
        "fly",
    ]);
    assert_eq!(
        recording["fault"],
        json!({ "take": 0, "step": 6, "broken": false, "text": "unknown command \"fly\"" })
    );
    let members = last_members(&recording);
    assert_eq!((&members[1]["role"], &members[2]["role"]), (&json!("leader"), &json!("down")));
    assert_eq!(members[0]["log"][0]["text"], "</script><b>");

    let export = json!({ "film": recording, "title": { "en": "mine", "zh": "我的" }, "take": 0, "step": 3, "lang": "en" });
    let (head, page) = lab.send("POST /keep", "", &export.to_string());
    assert!(head.contains("attachment; filename=\"quorate-lab.html\""), "{head}");
    assert!(
        page.starts_with("<!doctype html>")
            && !page.contains("</script><b>")
            && page.contains("\\u003c/script>\\u003cb>")
    );
}

#[test]
fn cross_origin_and_invalid_requests_are_rejected() {
    let lab = Lab::start();
    for headers in ["host: elsewhere.example\r\n", "origin: http://elsewhere.example\r\n"] {
        let (head, reason) = lab.send("GET /stories", headers, "");
        assert!(head.starts_with("HTTP/1.1 421") && reason.contains("127.0.0.1"), "{head}");
    }
    for (request, body, status, reason) in [
        ("GET /story/R99", "", 404, "unknown story \"R99\""),
        ("GET /../Cargo.toml", "", 404, "page not found"),
        ("POST /play", "{", 400, "invalid request body"),
        ("POST /play", r#"{"protocol":"paxos","commands":[]}"#, 400, "expected `raft` or `zab`"),
        ("POST /keep", "{}", 400, "missing field `film`"),
        ("DELETE /stories", "", 405, "use GET for the page"),
    ] {
        let (head, message) = lab.send(request, "", body);
        assert!(
            head.starts_with(&format!("HTTP/1.1 {status}")) && message.contains(reason),
            "{request}: {head}\n{message}"
        );
    }
    let (head, _) = lab.send("POST /play", "", &" ".repeat((1 << 20) + 1));
    assert!(head.starts_with("HTTP/1.1 413"), "{head}");
    let busy = json!({ "protocol": "raft", "commands": ["cluster 9 heartbeat=1ms", "run 3600s"] });
    let recording = lab.json("POST /play", &busy.to_string());
    let is_limit_error = |text: &str| {
        ["script exceeds the limit", "recording exceeds the limit", "script timed out"]
            .into_iter()
            .any(|start| text.starts_with(start))
    };
    assert!(
        recording["fault"]["text"].as_str().is_some_and(is_limit_error),
        "{}",
        recording["fault"]
    );
}
