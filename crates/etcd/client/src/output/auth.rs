//! Users, roles and permissions.

use super::{Fields, Format, Printer, go, lines};
use crate::args::kv::prefix_end;
use crate::dialect::Dialect;
use crate::error::Result;
use etcd_wire::pb::authpb::Permission;
use etcd_wire::pb::authpb::permission::Type;
use etcd_wire::pb::etcdserverpb as pb;

impl Printer {
    pub(crate) fn auth_status(&self, response: &pb::AuthStatusResponse) -> Result {
        self.text(response, &format!("Authentication Status: {}\nAuthRevision: {}\n", response.enabled, response.auth_revision))
    }

    pub(crate) fn users(&self, response: &pb::AuthUserListResponse) -> Result {
        self.text(response, &lines(&response.users))
    }

    pub(crate) fn user(&self, name: &str, response: &pb::AuthUserGetResponse) -> Result {
        let roles: String = response.roles.iter().map(|role| format!(" {role}")).collect();
        self.text(response, &format!("User: {name}\nRoles:{roles}\n"))
    }

    pub(crate) fn user_details(&self, name: &str, roles: &[(&str, pb::AuthRoleGetResponse)]) -> Result {
        let format = if self.dialect == Dialect::Quorate { Format::Simple } else { self.format };
        self.batch(|printer| {
            printer.format = format;
            printer.print(format!("User: {name}\n"))?;
            roles.iter().try_for_each(|(role, response)| printer.print("\n").and_then(|()| printer.role(role, response)))
        })
    }

    pub(crate) fn roles(&self, response: &pb::AuthRoleListResponse) -> Result {
        if self.format == Format::Fields {
            let roles: String = response.roles.iter().map(|role| format!(" {}", go::quote(role.as_bytes()))).collect();
            return self.print(Fields::header(response).line(&format!("\"Roles\" :{roles}")));
        }
        self.text(response, &lines(&response.roles))
    }

    pub(crate) fn role(&self, name: &str, response: &pb::AuthRoleGetResponse) -> Result {
        if self.format == Format::Fields {
            return self.print(Fields::header(response).each(&response.perm, |fields, permission| {
                // etcdctl prints an extra space here.
                let fields = fields.plain("PermType", format!(" {}", permission.perm_type().as_str_name()));
                fields.quoted("Key", &permission.key).quoted("RangeEnd", &permission.range_end)
            }));
        }
        let [read, write] = [Type::Read, Type::Write].map(|access| {
            let granted = response.perm.iter().filter(|permission| [access, Type::Readwrite].contains(&permission.perm_type()));
            lines(granted.map(permission_line))
        });
        self.text(response, &format!("Role {name}\nKV Read:\n{read}KV Write:\n{write}"))
    }
}

fn permission_line(permission: &Permission) -> String {
    let key = String::from_utf8_lossy(&permission.key);
    let prefix = if prefix_end(&permission.key) == permission.range_end { format!(" (prefix {key})") } else { String::new() };
    format!("\t{}{prefix}", key_range(&key, &permission.range_end))
}

pub(crate) fn key_range(key: &str, range_end: &[u8]) -> String {
    match range_end {
        b"" => key.to_owned(),
        b"\0" => format!("[{key}, <open ended>"),
        end => format!("[{key}, {})", String::from_utf8_lossy(end)),
    }
}
