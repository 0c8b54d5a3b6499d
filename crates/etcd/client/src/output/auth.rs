//! Users, roles and permissions.

use super::{Format, Printer, go, lines};
use crate::args::kv::prefix_end;
use crate::dialect::Dialect;
use crate::error::Result;
use etcd_wire::pb::authpb::Permission;
use etcd_wire::pb::authpb::permission::Type;
use etcd_wire::pb::etcdserverpb as pb;

impl Printer {
    pub(crate) fn auth_status(&self, response: &pb::AuthStatusResponse) -> Result {
        self.text(
            response,
            &format!(
                "Authentication Status: {}\nAuthRevision: {}\n",
                response.enabled, response.auth_revision
            ),
        )
    }

    pub(crate) fn users(&self, response: &pb::AuthUserListResponse) -> Result {
        self.text(response, &lines(&response.users))
    }

    pub(crate) fn user(&self, name: &str, response: &pb::AuthUserGetResponse) -> Result {
        let roles: String = response.roles.iter().map(|role| format!(" {role}")).collect();
        self.text(response, &format!("User: {name}\nRoles:{roles}\n"))
    }

    pub(crate) fn user_details(
        &self,
        name: &str,
        roles: &[(&str, pb::AuthRoleGetResponse)],
    ) -> Result {
        let format = if self.dialect == Dialect::Quorate { Format::Simple } else { self.format };
        self.batch(|printer| {
            printer.format = format;
            printer.print(format!("User: {name}\n"))?;
            roles.iter().try_for_each(|(role, response)| {
                printer.print("\n").and_then(|()| printer.role(role, response))
            })
        })
    }

    pub(crate) fn roles(&self, response: &pb::AuthRoleListResponse) -> Result {
        if self.format == Format::Fields {
            let roles: String = response
                .roles
                .iter()
                .map(|role| format!(" {}", go::quote(role.as_bytes())))
                .collect();
            return self.print(self.fields(response).line(&format!("\"Roles\" :{roles}")));
        }
        self.text(response, &lines(&response.roles))
    }

    pub(crate) fn role(&self, name: &str, response: &pb::AuthRoleGetResponse) -> Result {
        if self.format == Format::Fields {
            return self.print(self.fields(response).each(&response.perm, |fields, permission| {
                // etcdctl prints an extra space here.
                let fields =
                    fields.plain("PermType", format!(" {}", permission.perm_type().as_str_name()));
                fields.quoted("Key", &permission.key).quoted("RangeEnd", &permission.range_end)
            }));
        }
        let [read, write] = [Type::Read, Type::Write].map(|access| {
            if name == "root" && response.perm.is_empty() && self.dialect == Dialect::Etcdctl {
                return b"\t[, <open ended>\n".to_vec();
            }
            let granted = response
                .perm
                .iter()
                .filter(|permission| [access, Type::Readwrite].contains(&permission.perm_type()));
            granted.flat_map(permission_line).collect()
        });
        self.text(
            response,
            &[format!("Role {name}\nKV Read:\n").as_bytes(), &read, b"KV Write:\n", &write]
                .concat(),
        )
    }
}

fn permission_line(Permission { key, range_end, .. }: &Permission) -> Vec<u8> {
    let is_prefix = !key.is_empty() && prefix_end(key) == *range_end;
    let prefix = if is_prefix { [b" (prefix ", &key[..], b")"].concat() } else { Vec::new() };
    [&b"\t"[..], &key_range(key, range_end), &prefix, b"\n"].concat()
}

pub(crate) fn key_range(key: &[u8], range_end: &[u8]) -> Vec<u8> {
    match range_end {
        b"" => key.to_vec(),
        b"\0" => [b"[", key, b", <open ended>"].concat(),
        end => [b"[", key, b", ", end, b")"].concat(),
    }
}
