//! `quorate user`, `quorate role` and `quorate auth`, which print what etcdctl prints.

use super::actions::{OutputAndExitCode, form, urls};
use super::keys::{range_end, start};
use super::login::{Channel, ask_new_password};
use super::reach::{ClientError, RetrySafety, ask};
use super::show::{AuthJson, auth_json, role_simple};
use crate::args;
use crate::args::{AuthCommand, ClientArgs, OutputForm, RoleCommand, Secret, UserCommand};
use etcd_wire::pb::authpb::{Permission, UserAddOptions};
use etcd_wire::pb::etcdserverpb as pb;
use etcd_wire::pb::etcdserverpb::auth_client::AuthClient;
use tonic::{Response, Status};

/// What is said when there is a user `root` who does not have the role.
const NO_ROOT_ROLE: &str = "etcdserver: root user does not have root role";
const ROLE_EXISTS: &str = "etcdserver: role name already exists";
const ROOT: &str = "root";

/// Asks, and prints a sentence, or the whole answer in JSON.
async fn tell<T: Into<AuthJson>>(
    client: &ClientArgs,
    kind: RetrySafety,
    question: impl AsyncFn(AuthClient<Channel>) -> Result<Response<T>, Status>,
    sentence: impl FnOnce(&T) -> String,
) -> Result<OutputAndExitCode, ClientError> {
    let answer = ask(urls(client)?, kind, client.timeout, async |channel| question(AuthClient::new(channel)).await);
    let answer = answer.await?.into_inner();
    Ok(OutputAndExitCode::new(match form(client, OutputForm::Simple) {
        OutputForm::Simple | OutputForm::Table => sentence(&answer),
        OutputForm::Json => auth_json(answer.into()),
    }))
}

pub(super) async fn auth(action: AuthCommand) -> Result<OutputAndExitCode, ClientError> {
    match action {
        AuthCommand::Enable(client) => enable(&client).await,
        AuthCommand::Disable(client) => {
            let question = async |mut auth: AuthClient<Channel>| auth.auth_disable(pb::AuthDisableRequest {}).await;
            tell(&client, RetrySafety::Write, question, |_| "Authentication Disabled\n".to_owned()).await
        }
        AuthCommand::Status(client) => {
            let question = async |mut auth: AuthClient<Channel>| auth.auth_status(pb::AuthStatusRequest {}).await;
            let sentence = |answer: &pb::AuthStatusResponse| {
                format!("Authentication Status: {}\nAuthRevision: {}\n", answer.enabled, answer.auth_revision)
            };
            tell(&client, RetrySafety::Read, question, sentence).await
        }
    }
}

/// Gives the user `root` his role first, if that is all that is missing.
async fn enable(client: &ClientArgs) -> Result<OutputAndExitCode, ClientError> {
    let question = async |mut auth: AuthClient<Channel>| {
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
    tell(client, RetrySafety::Write, question, |_| "Authentication Enabled\n".to_owned()).await
}

pub(super) async fn user(action: UserCommand) -> Result<OutputAndExitCode, ClientError> {
    match action {
        UserCommand::Add { name: Secret(user), new_user_password, no_password, asking, client } => {
            let (name, password) = match (new_user_password, user.split_once(':')) {
                _ if no_password => (user, String::new()),
                (Some(Secret(password)), _) => (user, password),
                (None, Some((name, password))) => (name.to_owned(), password.to_owned()),
                (None, None) => {
                    let password = ask_new_password(&user, asking.interactive)?;
                    (user, password)
                }
            };
            if name.is_empty() {
                return Err(ClientError::Usage("a user needs a name; expected NAME or NAME:PASSWORD".to_owned()));
            }
            let options = Some(UserAddOptions { no_password });
            let request = pb::AuthUserAddRequest { name: name.clone(), password, options, ..Default::default() };
            let question = async |mut auth: AuthClient<Channel>| auth.user_add(request.clone()).await;
            tell(&client, RetrySafety::Write, question, |_| format!("User {name} created\n")).await
        }
        UserCommand::Delete { name, client } => {
            let request = pb::AuthUserDeleteRequest { name: name.clone() };
            let question = async |mut auth: AuthClient<Channel>| auth.user_delete(request.clone()).await;
            tell(&client, RetrySafety::Write, question, |_| format!("User {name} deleted\n")).await
        }
        UserCommand::Get { name, detail: true, client } => details(&name, &client).await,
        UserCommand::Get { name, detail: false, client } => {
            let request = pb::AuthUserGetRequest { name: name.clone() };
            let question = async |mut auth: AuthClient<Channel>| auth.user_get(request.clone()).await;
            let sentence = |answer: &pb::AuthUserGetResponse| {
                let roles: String = answer.roles.iter().map(|role| format!(" {role}")).collect();
                format!("User: {name}\nRoles:{roles}\n")
            };
            tell(&client, RetrySafety::Read, question, sentence).await
        }
        UserCommand::List(client) => {
            let question = async |mut auth: AuthClient<Channel>| auth.user_list(pb::AuthUserListRequest {}).await;
            tell(&client, RetrySafety::Read, question, |answer| lines(&answer.users)).await
        }
        UserCommand::Passwd { name, asking, client } => {
            let password = ask_new_password(&name, asking.interactive)?;
            let request = pb::AuthUserChangePasswordRequest { name, password, ..Default::default() };
            let question = async |mut auth: AuthClient<Channel>| auth.user_change_password(request.clone()).await;
            tell(&client, RetrySafety::Write, question, |_| "Password updated\n".to_owned()).await
        }
        UserCommand::GrantRole { name, role, client } => {
            let request = pb::AuthUserGrantRoleRequest { user: name.clone(), role: role.clone() };
            let question = async |mut auth: AuthClient<Channel>| auth.user_grant_role(request.clone()).await;
            tell(&client, RetrySafety::Write, question, |_| format!("Role {role} is granted to user {name}\n")).await
        }
        UserCommand::RevokeRole { name, role, client } => {
            let request = pb::AuthUserRevokeRoleRequest { name: name.clone(), role: role.clone() };
            let question = async |mut auth: AuthClient<Channel>| auth.user_revoke_role(request.clone()).await;
            tell(&client, RetrySafety::Write, question, |_| format!("Role {role} is revoked from user {name}\n")).await
        }
    }
}

/// A user with all that he may do.
async fn details(name: &str, client: &ClientArgs) -> Result<OutputAndExitCode, ClientError> {
    let answer = ask(urls(client)?, RetrySafety::Read, client.timeout, async |channel| {
        let mut auth = AuthClient::new(channel);
        let user = auth.user_get(pb::AuthUserGetRequest { name: name.to_owned() }).await?.into_inner();
        let mut text = format!("User: {name}\n");
        for role in user.roles {
            let found = auth.role_get(pb::AuthRoleGetRequest { role: role.clone() }).await?.into_inner();
            text += &format!("\n{}", role_simple(&role, &found));
        }
        Ok(text)
    });
    Ok(OutputAndExitCode::new(answer.await?))
}

pub(super) async fn role(action: RoleCommand) -> Result<OutputAndExitCode, ClientError> {
    match action {
        RoleCommand::Add { name, client } => {
            let request = pb::AuthRoleAddRequest { name: name.clone() };
            let question = async |mut auth: AuthClient<Channel>| auth.role_add(request.clone()).await;
            tell(&client, RetrySafety::Write, question, |_| format!("Role {name} created\n")).await
        }
        RoleCommand::Delete { name, client } => {
            let request = pb::AuthRoleDeleteRequest { role: name.clone() };
            let question = async |mut auth: AuthClient<Channel>| auth.role_delete(request.clone()).await;
            tell(&client, RetrySafety::Write, question, |_| format!("Role {name} deleted\n")).await
        }
        RoleCommand::Get { name, client } => {
            let request = pb::AuthRoleGetRequest { role: name.clone() };
            let question = async |mut auth: AuthClient<Channel>| auth.role_get(request.clone()).await;
            tell(&client, RetrySafety::Read, question, |answer| role_simple(&name, answer)).await
        }
        RoleCommand::List(client) => {
            let question = async |mut auth: AuthClient<Channel>| auth.role_list(pb::AuthRoleListRequest {}).await;
            tell(&client, RetrySafety::Read, question, |answer| lines(&answer.roles)).await
        }
        RoleCommand::GrantPermission { role, permission, keys, client } => {
            let perm_type = match permission {
                args::Permission::Read => 0,
                args::Permission::Write => 1,
                args::Permission::Readwrite => 2,
            };
            let perm = Some(Permission { perm_type, key: start(&keys).into(), range_end: range_end(&keys).into() });
            let request = pb::AuthRoleGrantPermissionRequest { name: role.clone(), perm };
            let question = async |mut auth: AuthClient<Channel>| auth.role_grant_permission(request.clone()).await;
            tell(&client, RetrySafety::Write, question, |_| format!("Role {role} updated\n")).await
        }
        RoleCommand::RevokePermission { role, keys, client } => {
            let (key, end) = (start(&keys), range_end(&keys));
            let request =
                pb::AuthRoleRevokePermissionRequest { role: role.clone(), key: key.into(), range_end: end.clone().into() };
            let question = async |mut auth: AuthClient<Channel>| auth.role_revoke_permission(request.clone()).await;
            let what = match &end[..] {
                b"" => format!("key {}", keys.key),
                b"\0" => format!("range [{}, <open ended>", keys.key),
                end => format!("range [{}, {})", keys.key, String::from_utf8_lossy(end)),
            };
            tell(&client, RetrySafety::Write, question, |_| format!("Permission of {what} is revoked from role {role}\n")).await
        }
    }
}

fn lines(names: &[String]) -> String {
    names.iter().map(|name| format!("{name}\n")).collect()
}
