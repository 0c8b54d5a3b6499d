//! Health, status, hashes and alarms.

use super::{Fields, Format, Printer, Response, go, json, lines};
use crate::error::{Error, Result};
use cli::units::size;
use etcd_wire::pb::etcdserverpb::{AlarmResponse, HashKvResponse, StatusResponse};
use health::Verdict;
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

/// An endpoint in `quorate status`.
pub(crate) struct EndpointRow {
    pub(crate) endpoint: String,
    pub(crate) status: Option<StatusResponse>,
    pub(crate) storage: String,
}

impl EndpointRow {
    fn cells(&self) -> [String; 9] {
        let status = self.status.as_ref();
        let [id, version, term, index, applied] = status.map(status_cells).unwrap_or_default();
        let role = status.map_or("down", role).to_owned();
        let errors = status.map(|status| status.errors.join(" "));
        [
            self.endpoint.clone(),
            id,
            role,
            term,
            index,
            applied,
            version,
            self.storage.clone(),
            errors.unwrap_or_default(),
        ]
    }
}

impl Printer {
    pub(crate) fn health(&self, results: &[Health]) -> Result {
        let rows = results.iter().map(|health| {
            [
                health.endpoint.clone(),
                health.is_healthy().to_string(),
                go::duration(health.took),
                health.error.clone(),
            ]
        });
        match self.format {
            Format::Simple => {
                let mut text = String::new();
                for [endpoint, _, took, error] in rows {
                    if error.is_empty() {
                        text += &format!(
                            "{endpoint} is healthy: successfully committed proposal: took = \
                             {took}\n"
                        );
                    } else {
                        eprintln!("{endpoint} is unhealthy: failed to commit proposal: {error}");
                    }
                }
                self.print(text)
            }
            Format::Json => self.json(json::array(rows, |[endpoint, health, took, error]| {
                let error = if error.is_empty() {
                    error
                } else {
                    format!(r#","error":{}"#, json::string(error))
                };
                format!(
                    r#"{{"endpoint":{},"health":{health},"took":"{took}"{error}}}"#,
                    json::string(endpoint)
                )
            })),
            Format::Fields => self.print(Fields::default().each(
                rows,
                |fields, [endpoint, health, took, error]| {
                    fields
                        .quoted("Endpoint", endpoint)
                        .plain("Health", health)
                        .plain("Took", took)
                        .plain("Error", error)
                        .line("")
                },
            )),
            _ => self.rows(["endpoint", "health", "took", "error"], rows),
        }
    }

    pub(crate) fn statuses(&self, statuses: &[(String, StatusResponse)]) -> Result {
        match self.format {
            Format::Json => self.json(json_by_endpoint("Status", statuses)),
            Format::Fields => {
                self.print(Fields::default().each(statuses, |fields, (endpoint, status)| {
                    let downgrade = status.downgrade_info.clone().unwrap_or_default();
                    fields
                        .append(self.fields(status))
                        .quoted("Version", &status.version)
                        .quoted("StorageVersion", &status.storage_version)
                        .plain("DBSize", status.db_size)
                        .plain("DBSizeInUse", status.db_size_in_use)
                        .plain("DBSizeQuota", status.db_size_quota)
                        .plain("Leader", status.leader)
                        .plain("IsLearner", status.is_learner)
                        .plain("RaftIndex", status.raft_index)
                        .plain("RaftAppliedIndex", status.raft_applied_index)
                        .plain("Errors", format!("[{}]", status.errors.join(" ")))
                        .quoted("Endpoint", endpoint)
                        .quoted("DowngradeTargetVersion", downgrade.target_version)
                        .plain("DowngradeEnabled", downgrade.enabled)
                        .line("")
                }))
            }
            _ => {
                let rows = statuses.iter().map(|(endpoint, status)| {
                    let [id, version, term, index, applied] = status_cells(status);
                    let [leader, learner] =
                        [is_leader(status), status.is_learner].map(|flag| flag.to_string());
                    let [total, used, quota] =
                        [status.db_size, status.db_size_in_use, status.db_size_quota]
                            .map(|bytes| size(bytes.unsigned_abs()));
                    let unused = format!(
                        "{}%",
                        100 - status
                            .db_size_in_use
                            .saturating_mul(100)
                            .checked_div(status.db_size)
                            .unwrap_or(100)
                    );
                    let downgrade = status.downgrade_info.clone().unwrap_or_default();
                    [
                        endpoint.clone(),
                        id,
                        version,
                        status.storage_version.clone(),
                        total,
                        used,
                        unused,
                        quota,
                        leader,
                        learner,
                        term,
                        index,
                        applied,
                        status.errors.join(", "),
                        downgrade.target_version,
                        downgrade.enabled.to_string(),
                    ]
                });
                let headings = [
                    "endpoint",
                    "ID",
                    "version",
                    "storage version",
                    "db size",
                    "in use",
                    "percentage not in use",
                    "quota",
                    "is leader",
                    "is learner",
                    "raft term",
                    "raft index",
                    "raft applied index",
                    "errors",
                    "downgrade target version",
                    "downgrade enabled",
                ];
                self.rows(headings, rows)
            }
        }
    }

    /// Prints `quorate status`. Only the table includes the endpoints that are down.
    pub(crate) fn overview(&self, rows: &[EndpointRow], verdict: Option<&Verdict>) -> Result {
        let up: Vec<_> = rows
            .iter()
            .filter_map(|row| Some((row.endpoint.clone(), row.status.clone()?)))
            .collect();
        match self.format {
            Format::Columns => self.batch(|printer| {
                if !up.is_empty() {
                    let headings = [
                        "endpoint",
                        "member",
                        "role",
                        "term",
                        "committed",
                        "applied",
                        "version",
                        "storage",
                        "errors",
                    ];
                    printer.rows(headings, rows.iter().map(EndpointRow::cells))?;
                    printer.print("\n")?;
                }
                printer.print(verdict.map(Verdict::text).unwrap_or_default())
            }),
            Format::Json => {
                let verdict = serde_json::to_string(&verdict).map_err(Error::failed)?;
                if up.is_empty() {
                    return self.json(format!(r#"[{{"Verdict":{verdict}}}]"#));
                }
                self.json(json::array(&up, |(endpoint, status)| {
                    let endpoint = json::string(endpoint);
                    let status = json::response(status);
                    format!(r#"{{"Endpoint":{endpoint},"Status":{status},"Verdict":{verdict}}}"#)
                }))
            }
            Format::Simple => self.print(lines(up.iter().map(|(endpoint, status)| {
                let [id, version, term, index, applied] = status_cells(status);
                format!(
                    "{endpoint}, {id}, {version}, {}, {}, {term}, {index}, {applied}",
                    status.db_size,
                    is_leader(status)
                )
            }))),
            _ => self.statuses(&up),
        }
    }

    pub(crate) fn hashes(&self, hashes: &[(String, HashKvResponse)]) -> Result {
        match self.format {
            Format::Json => self.json(json_by_endpoint("HashKV", hashes)),
            Format::Fields => {
                self.print(Fields::default().each(hashes, |fields, (endpoint, response)| {
                    fields
                        .append(self.fields(response))
                        .quoted("Endpoint", endpoint)
                        .plain("Hash", response.hash)
                        .plain("HashRevision", response.hash_revision)
                        .line("")
                }))
            }
            _ => self.rows(
                ["endpoint", "hash", "hash revision"],
                hashes.iter().map(|(name, response)| {
                    [name.clone(), response.hash.to_string(), response.hash_revision.to_string()]
                }),
            ),
        }
    }

    pub(crate) fn alarms(&self, response: &AlarmResponse) -> Result {
        let alarms =
            response.alarms.iter().map(|alarm| (alarm.member_id, alarm.alarm().as_str_name()));
        match self.format {
            Format::Fields => {
                self.print(self.fields(response).each(alarms, |fields, (id, alarm)| {
                    fields.id("MemberID", id).plain("AlarmType", alarm).line("")
                }))
            }
            _ => self.text(
                response,
                &lines(alarms.map(|(id, alarm)| format!("memberID:{id} alarm:{alarm} "))),
            ),
        }
    }
}

fn json_by_endpoint(field: &str, responses: &[(String, impl Response)]) -> String {
    if responses.is_empty() {
        return "null".to_owned();
    }
    json::array(responses, |(endpoint, response)| {
        format!(
            r#"{{"Endpoint":{},"{field}":{}}}"#,
            json::string(endpoint),
            json::response(response)
        )
    })
}

fn status_cells(status: &StatusResponse) -> [String; 5] {
    let [term, index, applied] = [status.raft_term, status.raft_index, status.raft_applied_index]
        .map(|number| number.to_string());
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
