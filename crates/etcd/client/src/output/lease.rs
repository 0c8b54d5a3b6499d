//! Leases.

use super::table::{cell, columns};
use super::{Format, Printer, go, json, lines};
use crate::error::Result;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use etcd_wire::pb::etcdserverpb::{
    LeaseGrantResponse, LeaseKeepAliveResponse, LeaseLeasesResponse, LeaseTimeToLiveResponse,
};

impl Printer {
    pub(crate) fn lease_granted(&self, response: &LeaseGrantResponse) -> Result {
        let LeaseGrantResponse { id, ttl, error, .. } = response;
        match self.format {
            Format::Simple => self.print(format!("lease {id:016x} granted with TTL({ttl}s)\n")),
            Format::Columns => self.print(ttl_table(*id, *ttl)),
            Format::Json => self.json(json::with_embedded_header(
                response,
                &format!(r#""ID":{id},"TTL":{ttl},"Error":{}"#, json::string(error)),
            )),
            Format::Fields => self.print(self.fields(response).lease("ID", *id).plain("TTL", ttl)),
            _ => self.encoded(response),
        }
    }

    pub(crate) fn lease_renewed(
        &self,
        response: &LeaseKeepAliveResponse,
        with_headings: bool,
    ) -> Result {
        let &LeaseKeepAliveResponse { id, ttl, .. } = response;
        match self.format {
            Format::Simple => self.print(format!("lease {id:016x} keepalived with TTL({ttl})\n")),
            Format::Columns => {
                self.print(lines(ttl_table(id, ttl).lines().skip(usize::from(!with_headings))))
            }
            Format::Json => self
                .json(json::with_embedded_header(response, &format!(r#""ID":{id},"TTL":{ttl}"#))),
            Format::Fields => self.print(self.fields(response).lease("ID", id).plain("TTL", ttl)),
            _ => self.encoded(response),
        }
    }

    pub(crate) fn lease_expired(&self, id: i64) -> Result {
        match self.format {
            Format::Simple | Format::Columns => {
                self.print(format!("lease {id:016x} expired or revoked.\n"))
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn lease_ttl(&self, response: &LeaseTimeToLiveResponse, with_keys: bool) -> Result {
        let LeaseTimeToLiveResponse { id, ttl, granted_ttl, keys, .. } = response;
        match self.format {
            Format::Simple if *granted_ttl == 0 && *ttl == -1 => {
                self.print(format!("lease {id:016x} already expired\n"))
            }
            Format::Simple => {
                let summary =
                    format!("lease {id:016x} granted with TTL({granted_ttl}s), remaining({ttl}s)");
                let keys = if with_keys {
                    [&b", attached keys(["[..], &keys.join(&b' '), b"])"].concat()
                } else {
                    Vec::new()
                };
                self.print([summary.as_bytes(), &keys, b"\n"].concat())
            }
            Format::Columns if *ttl < 0 => self.print(format!("there is no lease {id:016x}\n")),
            Format::Columns => {
                let keys: Vec<_> = keys.iter().map(|key| cell(key)).collect();
                let row = [
                    format!("{id:016x}"),
                    granted_ttl.to_string(),
                    ttl.to_string(),
                    keys.join(" "),
                ];
                self.rows(["lease", "granted", "remaining", "keys"], [row])
            }
            Format::Json => {
                let keys = if keys.is_empty() {
                    "null".to_owned()
                } else {
                    json::array(keys, |key| json::string(STANDARD.encode(key)))
                };
                let fields =
                    format!(r#""id":{id},"ttl":{ttl},"granted-ttl":{granted_ttl},"keys":{keys}"#);
                self.json(json::with_embedded_header(response, &fields))
            }
            Format::Fields => {
                let fields = self
                    .fields(response)
                    .lease("ID", *id)
                    .plain("TTL", ttl)
                    .plain("GrantedTTL", granted_ttl);
                self.print(fields.each(keys, |fields, key| fields.quoted("Key", key)))
            }
            _ => self.encoded(response),
        }
    }

    pub(crate) fn leases(&self, response: &LeaseLeasesResponse) -> Result {
        let ids = response.leases.iter().map(|lease| lease.id);
        let hex_ids = ids.clone().map(go::lease_id);
        match self.format {
            Format::Simple => self.print(format!("found {} leases\n{}", ids.len(), lines(hex_ids))),
            Format::Columns => self.rows(["lease"], hex_ids.map(|id| [id])),
            Format::Json => {
                let leases = json::array(ids, |id| format!(r#"{{"id":{id}}}"#));
                self.json(json::with_embedded_header(response, &format!(r#""leases":{leases}"#)))
            }
            Format::Fields => {
                self.print(self.fields(response).each(ids, |fields, id| fields.lease("ID", id)))
            }
            _ => self.encoded(response),
        }
    }
}

fn ttl_table(id: i64, ttl: i64) -> String {
    columns(["lease", "ttl"], [[format!("{id:016x}"), ttl.to_string()]])
}
