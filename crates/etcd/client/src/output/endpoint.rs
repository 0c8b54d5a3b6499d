//! Health, status, hashes, alarms and snapshot summaries.

use super::{Fields, Format, Printer, Response, go, json, lines};
use crate::error::Result;
use cli::units::size;
use etcd_migrate::snapshot_status::SnapshotStatus;
use etcd_wire::pb::etcdserverpb::{AlarmResponse, HashKvResponse, StatusResponse};
use std::time::Duration;

pub(crate) struct Health {
    pub(crate) endpoint: String,
    pub(crate) took: Duration,
    /// Empty if the endpoint is healthy.
    pub(crate) error: String,
}

impl Health {
    pub(crate) fn is_healthy(&self) -> bool {
        self.error.is_empty()
    }
}

impl Printer {
    pub(crate) fn health(&self, results: &[Health]) -> Result {
        let rows = results.iter().map(|health| {
            [health.endpoint.clone(), health.is_healthy().to_string(), go::duration(health.took), health.error.clone()]
        });
        match self.format {
            Format::Simple => {
                let mut text = String::new();
                for [endpoint, _, took, error] in rows {
                    if error.is_empty() {
                        text += &format!("{endpoint} is healthy: successfully committed proposal: took = {took}\n");
                    } else {
                        eprintln!("{endpoint} is unhealthy: failed to commit proposal: {error}");
                    }
                }
                self.print(text)
            }
            Format::Json => self.json(json::array(rows, |[endpoint, health, took, error]| {
                let error = if error.is_empty() { error } else { format!(r#","error":{}"#, json::string(error)) };
                format!(r#"{{"endpoint":{},"health":{health},"took":"{took}"{error}}}"#, json::string(endpoint))
            })),
            Format::Fields => self.print(Fields::default().each(rows, |fields, [endpoint, health, took, error]| {
                fields.quoted("Endpoint", endpoint).plain("Health", health).plain("Took", took).plain("Error", error).line("")
            })),
            _ => self.rows(["endpoint", "health", "took", "error"], rows),
        }
    }

    pub(crate) fn statuses(&self, statuses: &[(String, StatusResponse)]) -> Result {
        match self.format {
            Format::Json => self.json(json_by_endpoint("Status", statuses)),
            Format::Fields => self.print(Fields::default().each(statuses, |fields, (endpoint, status)| {
                fields
                    .append(Fields::header(status))
                    .quoted("Version", &status.version)
                    .plain("DBSize", status.db_size)
                    .plain("Leader", status.leader)
                    .plain("IsLearner", status.is_learner)
                    .plain("RaftIndex", status.raft_index)
                    .plain("RaftTerm", status.raft_term)
                    .plain("RaftAppliedIndex", status.raft_applied_index)
                    .plain("Errors", format!("[{}]", status.errors.join(" ")))
                    .quoted("Endpoint", endpoint)
                    .line("")
            })),
            _ => {
                let rows = statuses.iter().map(|(endpoint, status)| {
                    let [id, version, term, index, applied] = status_cells(status);
                    let [leader, learner] = [is_leader(status), status.is_learner].map(|flag| flag.to_string());
                    let size = size(status.db_size.unsigned_abs());
                    [endpoint.clone(), id, version, size, leader, learner, term, index, applied, status.errors.join(", ")]
                });
                let headings = [
                    "endpoint",
                    "ID",
                    "version",
                    "db size",
                    "is leader",
                    "is learner",
                    "raft term",
                    "raft index",
                    "raft applied index",
                    "errors",
                ];
                self.rows(headings, rows)
            }
        }
    }

    /// Prints `quorate status`. Only the table includes the endpoints that are down.
    pub(crate) fn overview(&self, statuses: Vec<(String, Option<StatusResponse>)>) -> Result {
        if self.format == Format::Columns {
            let rows = statuses.into_iter().map(|(endpoint, status)| {
                let [id, version, term, index, applied] = status.as_ref().map(status_cells).unwrap_or_default();
                let role = status.as_ref().map_or("down", role).to_owned();
                [endpoint, id, role, term, index, applied, version, status.unwrap_or_default().errors.join(" ")]
            });
            return self.rows(["endpoint", "member", "role", "term", "committed", "applied", "version", "errors"], rows);
        }
        let up: Vec<_> = statuses.into_iter().filter_map(|(endpoint, status)| Some((endpoint, status?))).collect();
        match self.format {
            Format::Simple => self.print(lines(up.iter().map(|(endpoint, status)| {
                let [id, version, term, index, applied] = status_cells(status);
                format!("{endpoint}, {id}, {version}, {}, {}, {term}, {index}, {applied}", status.db_size, is_leader(status))
            }))),
            _ => self.statuses(&up),
        }
    }

    pub(crate) fn hashes(&self, hashes: &[(String, HashKvResponse)]) -> Result {
        match self.format {
            Format::Json => self.json(json_by_endpoint("HashKV", hashes)),
            Format::Fields => self.print(Fields::default().each(hashes, |fields, (endpoint, response)| {
                fields.append(Fields::header(response)).quoted("Endpoint", endpoint).plain("Hash", response.hash).line("")
            })),
            _ => self.rows(["endpoint", "hash"], hashes.iter().map(|(name, response)| [name.clone(), response.hash.to_string()])),
        }
    }

    pub(crate) fn alarms(&self, response: &AlarmResponse) -> Result {
        let alarms = response.alarms.iter().map(|alarm| (alarm.member_id, alarm.alarm().as_str_name()));
        match self.format {
            Format::Fields => self.print(
                Fields::header(response)
                    .each(alarms, |fields, (id, alarm)| fields.plain("MemberID", id).plain("AlarmType", alarm).line("")),
            ),
            _ => self.text(response, &lines(alarms.map(|(id, alarm)| format!("memberID:{id} alarm:{alarm} ")))),
        }
    }

    pub(crate) fn snapshot_status(&self, &SnapshotStatus { hash, revision, rows, bytes }: &SnapshotStatus) -> Result {
        let headings = ["hash", "revision", "total keys", "total size"];
        let row = [format!("{hash:x}"), revision.to_string(), rows.to_string(), size(bytes)];
        match self.format {
            Format::Json => {
                self.json(format!(r#"{{"hash":{hash},"revision":{revision},"totalKey":{rows},"totalSize":{bytes}}}"#))
            }
            Format::Table => self.print(super::table::columns(headings, [row])),
            _ => self.rows(headings, [row]),
        }
    }
}

fn json_by_endpoint(field: &str, responses: &[(String, impl Response)]) -> String {
    json::array(responses, |(endpoint, response)| {
        format!(r#"{{"Endpoint":{},"{field}":{}}}"#, json::string(endpoint), json::response(response))
    })
}

fn status_cells(status: &StatusResponse) -> [String; 5] {
    let [term, index, applied] =
        [status.raft_term, status.raft_index, status.raft_applied_index].map(|number| number.to_string());
    [format!("{:x}", status.header().member_id), status.version.clone(), term, index, applied]
}

fn is_leader(status: &StatusResponse) -> bool {
    status.leader != 0 && status.leader == status.header().member_id
}

fn role(status: &StatusResponse) -> &'static str {
    match status {
        status if is_leader(status) => "leader",
        status if status.is_learner => "learner",
        status if status.leader == 0 => "no leader",
        _ => "follower",
    }
}
