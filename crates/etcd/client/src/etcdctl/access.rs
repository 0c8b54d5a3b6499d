//! `auth`, `user` and `role`.

use super::arguments::ParsedCommand;
use super::cluster::{EtcdctlClient, RetrySafety};
use super::commands::CommandKind;
use super::fault::Fault;
use super::keys::after_prefix;
use super::password;
use super::print::{OutputFormat, Printer, fields};
use etcd_wire::pb::authpb::permission::Type;
use etcd_wire::pb::authpb::{Permission, UserAddOptions};
use etcd_wire::pb::etcdserverpb as pb;
use etcd_wire::pb::etcdserverpb::auth_client::AuthClient;

const ROOT: &str = "root";
const NO_ROOT_ROLE: &str = "etcdserver: root user does not have root role";
const ROLE_EXISTS: &str = "etcdserver: role name already exists";

/// Asks, and prints a sentence, or the message in another form. Of most answers only the header is a field.
macro_rules! tell {
    ($given:ident, $printer:ident, $asking:ident, $method:ident($request:expr), $name:literal, $sentence:expr) => {{
        let request = $request;
        let question = async |channel| AuthClient::new(channel).$method(request.clone()).await;
        let answer = EtcdctlClient::new($given)?.ask(RetrySafety::$asking, question).await?;
        match $printer.form {
            OutputFormat::Simple => Ok(format!("{}\n", $sentence).into_bytes()),
            OutputFormat::Fields => Ok(fields::header(answer.header.as_ref()).into_bytes()),
            _ => $printer.message(concat!("etcdserverpb.", $name), &answer),
        }
    }};
}

/// The words, if there are as many as a command takes.
fn words<'a, const COUNT: usize>(given: &'a ParsedCommand, otherwise: &str) -> Result<&'a [String; COUNT], Fault> {
    given.words.first_chunk().filter(|_| given.words.len() == COUNT).ok_or_else(|| Fault::bad_arguments(otherwise))
}

pub(super) async fn perform(given: &ParsedCommand, printer: &Printer) -> Result<Vec<u8>, Fault> {
    match given.verb {
        CommandKind::AuthEnable => enable(given).await,
        CommandKind::AuthDisable => {
            words::<0>(given, "auth disable command does not accept any arguments")?;
            let question = async |channel| AuthClient::new(channel).auth_disable(pb::AuthDisableRequest {}).await;
            EtcdctlClient::new(given)?.ask(RetrySafety::Write, question).await?;
            Ok(b"Authentication Disabled\n".to_vec())
        }
        CommandKind::AuthStatus => {
            words::<0>(given, "auth status command does not accept any arguments")?;
            let question = async |channel| AuthClient::new(channel).auth_status(pb::AuthStatusRequest {}).await;
            let answer = EtcdctlClient::new(given)?.ask(RetrySafety::Read, question).await?;
            let (enabled, revision) = (answer.enabled, answer.auth_revision);
            match printer.form {
                OutputFormat::Simple => Ok(format!("Authentication Status: {enabled}\nAuthRevision: {revision}\n").into_bytes()),
                _ => printer.message("etcdserverpb.AuthStatusResponse", &answer),
            }
        }
        CommandKind::UserAdd => add_user(given, printer).await,
        CommandKind::Passwd => {
            let [name] = words(given, "user passwd command requires user name as its argument")?;
            let password = password::ask_new(name, given.is("interactive"))?;
            let request = pb::AuthUserChangePasswordRequest { name: name.clone(), password, ..Default::default() };
            let sentence = "Password updated";
            tell!(given, printer, Write, user_change_password(request), "AuthUserChangePasswordResponse", sentence)
        }
        CommandKind::UserDelete => {
            let [name] = words(given, "user delete command requires user name as its argument")?;
            let request = pb::AuthUserDeleteRequest { name: name.clone() };
            let sentence = format!("User {name} deleted");
            tell!(given, printer, Write, user_delete(request), "AuthUserDeleteResponse", sentence)
        }
        CommandKind::UserGet => user(given, printer).await,
        CommandKind::UserList => {
            words::<0>(given, "user list command requires no arguments")?;
            let question = async |channel| AuthClient::new(channel).user_list(pb::AuthUserListRequest {}).await;
            let answer = EtcdctlClient::new(given)?.ask(RetrySafety::Read, question).await?;
            match printer.form {
                OutputFormat::Simple => Ok(lines(&answer.users)),
                _ => printer.message("etcdserverpb.AuthUserListResponse", &answer),
            }
        }
        CommandKind::GrantRole => {
            let [user, role] = words(given, "user grant command requires user name and role name as its argument")?;
            let request = pb::AuthUserGrantRoleRequest { user: user.clone(), role: role.clone() };
            let sentence = format!("Role {role} is granted to user {user}");
            tell!(given, printer, Write, user_grant_role(request), "AuthUserGrantRoleResponse", sentence)
        }
        CommandKind::RevokeRole => {
            let [name, role] = words(given, "user revoke-role requires user name and role name as its argument")?;
            let request = pb::AuthUserRevokeRoleRequest { name: name.clone(), role: role.clone() };
            let sentence = format!("Role {role} is revoked from user {name}");
            tell!(given, printer, Write, user_revoke_role(request), "AuthUserRevokeRoleResponse", sentence)
        }
        _ => role(given, printer).await,
    }
}

/// Gives the user `root` his role first, if that is all that is missing.
async fn enable(given: &ParsedCommand) -> Result<Vec<u8>, Fault> {
    words::<0>(given, "auth enable command does not accept any arguments")?;
    let question = async |channel| {
        let mut auth = AuthClient::new(channel);
        match auth.auth_enable(pb::AuthEnableRequest {}).await {
            Err(status) if status.message() == NO_ROOT_ROLE => {}
            answer => return answer,
        }
        match auth.role_add(pb::AuthRoleAddRequest { name: ROOT.to_owned() }).await {
            Err(status) if status.message() != ROLE_EXISTS => return Err(status),
            _ => {}
        }
        auth.user_grant_role(pb::AuthUserGrantRoleRequest { user: ROOT.to_owned(), role: ROOT.to_owned() }).await?;
        auth.auth_enable(pb::AuthEnableRequest {}).await
    };
    EtcdctlClient::new(given)?.ask(RetrySafety::Write, question).await?;
    Ok(b"Authentication Enabled\n".to_vec())
}

async fn add_user(given: &ParsedCommand, printer: &Printer) -> Result<Vec<u8>, Fault> {
    let [typed] = words(given, "user add command requires user name as its argument")?;
    let no_password = given.is("no-password");
    let (name, password) = match typed.split_once(':') {
        _ if no_password => (typed.as_str(), String::new()),
        _ if given.has("new-user-password") => (typed.as_str(), given.text("new-user-password").to_owned()),
        Some(("", _)) => return Err(Fault::bad_arguments("empty user name is not allowed")),
        Some((name, password)) => (name, password.to_owned()),
        None => (typed.as_str(), password::ask_new(typed, given.is("interactive"))?),
    };
    let options = Some(UserAddOptions { no_password });
    let request = pb::AuthUserAddRequest { name: name.to_owned(), password, options, ..Default::default() };
    let sentence = format!("User {name} created");
    tell!(given, printer, Write, user_add(request), "AuthUserAddResponse", sentence)
}

async fn user(given: &ParsedCommand, printer: &Printer) -> Result<Vec<u8>, Fault> {
    let [name] = words(given, "user get command requires user name as its argument")?;
    let cluster = EtcdctlClient::new(given)?;
    let request = pb::AuthUserGetRequest { name: name.clone() };
    let answer = cluster.ask(RetrySafety::Read, async |channel| AuthClient::new(channel).user_get(request.clone()).await).await?;
    if given.is("detail") {
        let mut told = format!("User: {name}\n").into_bytes();
        for role in &answer.roles {
            told.push(b'\n');
            told.extend(role_of(&cluster, printer, role).await?);
        }
        return Ok(told);
    }
    match printer.form {
        OutputFormat::Simple => {
            let roles: String = answer.roles.iter().map(|role| format!(" {role}")).collect();
            Ok(format!("User: {name}\nRoles:{roles}\n").into_bytes())
        }
        _ => printer.message("etcdserverpb.AuthUserGetResponse", &answer),
    }
}

async fn role(given: &ParsedCommand, printer: &Printer) -> Result<Vec<u8>, Fault> {
    match given.verb {
        CommandKind::RoleAdd => {
            let [name] = words(given, "role add command requires role name as its argument")?;
            let (request, sentence) = (pb::AuthRoleAddRequest { name: name.clone() }, format!("Role {name} created"));
            tell!(given, printer, Write, role_add(request), "AuthRoleAddResponse", sentence)
        }
        CommandKind::RoleDelete => {
            let [role] = words(given, "role delete command requires role name as its argument")?;
            let (request, sentence) = (pb::AuthRoleDeleteRequest { role: role.clone() }, format!("Role {role} deleted"));
            tell!(given, printer, Write, role_delete(request), "AuthRoleDeleteResponse", sentence)
        }
        CommandKind::RoleGet => {
            let [role] = words(given, "role get command requires role name as its argument")?;
            role_of(&EtcdctlClient::new(given)?, printer, role).await
        }
        CommandKind::RoleList => {
            words::<0>(given, "role list command requires no arguments")?;
            let question = async |channel| AuthClient::new(channel).role_list(pb::AuthRoleListRequest {}).await;
            let answer = EtcdctlClient::new(given)?.ask(RetrySafety::Read, question).await?;
            match printer.form {
                OutputFormat::Simple => Ok(lines(&answer.roles)),
                OutputFormat::Fields => {
                    let roles: String =
                        answer.roles.iter().map(|role| format!(" {}", super::go::quoted(role.as_bytes()))).collect();
                    Ok(format!("{}\"Roles\" :{roles}\n", fields::header(answer.header.as_ref())).into_bytes())
                }
                _ => printer.message("etcdserverpb.AuthRoleListResponse", &answer),
            }
        }
        CommandKind::GrantPermission => {
            let [role, permission, keys @ ..] = &given.words[..] else { return Err(Fault::bad_arguments(GRANT)) };
            let perm_type = match permission.to_lowercase().as_str() {
                _ if keys.is_empty() => return Err(Fault::bad_arguments(GRANT)),
                "read" => Type::Read,
                "write" => Type::Write,
                "readwrite" => Type::Readwrite,
                _ => return Err(Fault::bad_arguments("invalid permission type; expected read, write or readwrite")),
            };
            let (key, range_end) = range(given, keys)?;
            let perm = Some(Permission { perm_type: perm_type.into(), key: key.into(), range_end: range_end.into() });
            let request = pb::AuthRoleGrantPermissionRequest { name: role.clone(), perm };
            let sentence = format!("Role {role} updated");
            tell!(given, printer, Write, role_grant_permission(request), "AuthRoleGrantPermissionResponse", sentence)
        }
        _ => {
            let otherwise = "role revoke-permission command requires role name and key [endkey] as its argument";
            let [role, keys @ ..] = &given.words[..] else { return Err(Fault::bad_arguments(otherwise)) };
            let typed = keys.first().ok_or_else(|| Fault::bad_arguments(otherwise))?;
            let (key, range_end) = range(given, keys)?;
            let what = match &range_end[..] {
                b"" => format!("key {typed}"),
                b"\0" => format!("range [{typed}, <open ended>"),
                end => format!("range [{typed}, {})", String::from_utf8_lossy(end)),
            };
            let request =
                pb::AuthRoleRevokePermissionRequest { role: role.clone(), key: key.into(), range_end: range_end.into() };
            let sentence = format!("Permission of {what} is revoked from role {role}");
            tell!(given, printer, Write, role_revoke_permission(request), "AuthRoleRevokePermissionResponse", sentence)
        }
    }
}

const GRANT: &str = "role grant command requires role name, permission type, and key [endkey] as its argument";

/// The keys that a permission is for: `KEY [END]`, with --prefix and --from-key.
fn range(given: &ParsedCommand, keys: &[String]) -> Result<(Vec<u8>, Vec<u8>), Fault> {
    let (prefix, from_key) = (given.is("prefix"), given.is("from-key"));
    let key = keys[0].as_bytes().to_vec();
    match keys.get(1) {
        _ if prefix && from_key => Err(Fault::bad_arguments("--from-key and --prefix flags are mutually exclusive")),
        // An empty key stands for the first of all.
        _ if key.is_empty() => Ok((vec![0], if prefix || from_key { vec![0] } else { Vec::new() })),
        Some(_) if prefix => Err(Fault::bad_arguments("unexpected endkey argument with --prefix flag")),
        Some(_) if from_key => Err(Fault::bad_arguments("unexpected endkey argument with --from-key flag")),
        Some(end) => Ok((key, end.as_bytes().to_vec())),
        None if from_key => Ok((key, vec![0])),
        None if prefix => {
            let end = after_prefix(&key);
            Ok((key, end))
        }
        None => Ok((key, Vec::new())),
    }
}

async fn role_of(cluster: &EtcdctlClient, printer: &Printer, role: &str) -> Result<Vec<u8>, Fault> {
    let request = pb::AuthRoleGetRequest { role: role.to_owned() };
    let answer = cluster.ask(RetrySafety::Read, async |channel| AuthClient::new(channel).role_get(request.clone()).await).await?;
    match printer.form {
        OutputFormat::Simple => {
            let list = |other: Type| -> String {
                let permits = |permission: &&Permission| [Type::Readwrite, other].contains(&permission.perm_type());
                answer.perm.iter().filter(permits).map(permission).collect()
            };
            Ok(format!("Role {role}\nKV Read:\n{}KV Write:\n{}", list(Type::Read), list(Type::Write)).into_bytes())
        }
        OutputFormat::Fields => {
            let one = |permission: &Permission| {
                // With two blanks, as etcdctl has it.
                format!("\"PermType\" :  {}\n", permission.perm_type().as_str_name())
                    + &fields::text("Key", &permission.key)
                    + &fields::text("RangeEnd", &permission.range_end)
            };
            Ok((fields::header(answer.header.as_ref()) + &answer.perm.iter().map(one).collect::<String>()).into_bytes())
        }
        _ => printer.message("etcdserverpb.AuthRoleGetResponse", &answer),
    }
}

fn permission(permission: &Permission) -> String {
    let (key, end) = (String::from_utf8_lossy(&permission.key), String::from_utf8_lossy(&permission.range_end));
    let prefix = if after_prefix(&permission.key) == permission.range_end { format!(" (prefix {key})") } else { String::new() };
    match &permission.range_end[..] {
        b"" => format!("\t{key}\n"),
        b"\0" => format!("\t[{key}, <open ended>{prefix}\n"),
        _ => format!("\t[{key}, {end}){prefix}\n"),
    }
}

fn lines(names: &[String]) -> Vec<u8> {
    names.iter().map(|name| format!("{name}\n")).collect::<String>().into_bytes()
}
