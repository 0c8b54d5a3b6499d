//! `auth`, `user` and `role`.

use super::Context;
use crate::args::auth::{AuthCommand, RoleCommand, UserCommand};
use crate::args::kv::KeyRangeArgs;
use crate::connection::{Client, RpcResult, Session};
use crate::error::{Error, Result};
use crate::output::{Response, key_range};
use crate::password;
use bytes::Bytes;
use etcd_wire::pb::authpb::{Permission, UserAddOptions};
use etcd_wire::pb::etcdserverpb as pb;

const ROOT: &str = "root";
const NO_ROOT_ROLE: &str = "etcdserver: root user does not have root role";
const ROLE_EXISTS: &str = "etcdserver: role name already exists";

/// Sends a write and prints a confirmation.
async fn change<T: Response>(
    ctx: &Context,
    request: impl AsyncFn(Session) -> RpcResult<T>,
    confirmation: &(impl AsRef<[u8]> + ?Sized),
) -> Result {
    ctx.printer.confirmation(&ctx.client()?.write(request).await?, confirmation)
}

pub(super) async fn auth(ctx: &Context, command: AuthCommand) -> Result {
    let client = ctx.client()?;
    match command {
        AuthCommand::Enable => {
            ctx.printer.notice(&client.write(enable).await?, "Authentication Enabled")
        }
        AuthCommand::Disable => {
            let response = client
                .write(async |rpc| rpc.auth().auth_disable(pb::AuthDisableRequest {}).await)
                .await?;
            ctx.printer.notice(&response, "Authentication Disabled")
        }
        AuthCommand::Status => ctx.printer.auth_status(
            &client
                .read(async |rpc| rpc.auth().auth_status(pb::AuthStatusRequest {}).await)
                .await?,
        ),
    }
}

/// Enables authentication, first granting the root role to the root user if necessary.
async fn enable(rpc: Session) -> RpcResult<pb::AuthEnableResponse> {
    let mut auth = rpc.auth();
    match auth.auth_enable(pb::AuthEnableRequest {}).await {
        Err(status) if status.message() == NO_ROOT_ROLE => {}
        result => return result,
    }
    match auth.role_add(pb::AuthRoleAddRequest { name: ROOT.to_owned() }).await {
        Err(status) if status.message() != ROLE_EXISTS => return Err(status),
        _ => {}
    }
    auth.user_grant_role(pb::AuthUserGrantRoleRequest {
        user: ROOT.to_owned(),
        role: ROOT.to_owned(),
    })
    .await?;
    auth.auth_enable(pb::AuthEnableRequest {}).await
}

pub(super) async fn user(ctx: &Context, command: UserCommand) -> Result {
    match command {
        UserCommand::Add { name, new_user_password, no_password, interactive } => {
            let (name, password) = match (new_user_password, name.split_once(':')) {
                _ if no_password => (name.as_str(), String::new()),
                (Some(password), _) => (name.as_str(), password),
                (None, Some(("", _))) => {
                    return Err(Error::usage("empty user name is not allowed"));
                }
                (None, Some((name, password))) => (name, password.to_owned()),
                (None, None) => {
                    (name.as_str(), password::read_new(&name, interactive, ctx.policy.dialect)?)
                }
            };
            let options = Some(UserAddOptions { no_password });
            let request = pb::AuthUserAddRequest {
                name: name.to_owned(),
                password,
                options,
                ..Default::default()
            };
            change(
                ctx,
                async |rpc| rpc.auth().user_add(request.clone()).await,
                &format!("User {name} created"),
            )
            .await
        }
        UserCommand::Delete { name } => {
            let request = pb::AuthUserDeleteRequest { name: name.clone() };
            change(
                ctx,
                async |rpc| rpc.auth().user_delete(request.clone()).await,
                &format!("User {name} deleted"),
            )
            .await
        }
        UserCommand::Get { name, detail } => {
            let client = ctx.client()?;
            let user = client
                .read(async |rpc| {
                    rpc.auth().user_get(pb::AuthUserGetRequest { name: name.clone() }).await
                })
                .await?;
            if !detail {
                return ctx.printer.user(&name, &user);
            }
            let mut roles = Vec::new();
            for role in &user.roles {
                roles.push((role.as_str(), get_role(&client, role).await?));
            }
            ctx.printer.user_details(&name, &roles)
        }
        UserCommand::List => ctx.printer.users(
            &ctx.client()?
                .read(async |rpc| rpc.auth().user_list(pb::AuthUserListRequest {}).await)
                .await?,
        ),
        UserCommand::Passwd { name, interactive } => {
            let password = password::read_new(&name, interactive, ctx.policy.dialect)?;
            let request =
                pb::AuthUserChangePasswordRequest { name, password, ..Default::default() };
            change(
                ctx,
                async |rpc| rpc.auth().user_change_password(request.clone()).await,
                "Password updated",
            )
            .await
        }
        UserCommand::GrantRole { name, role } => {
            let confirmation = format!("Role {role} is granted to user {name}");
            let request = pb::AuthUserGrantRoleRequest { user: name, role };
            change(
                ctx,
                async |rpc| rpc.auth().user_grant_role(request.clone()).await,
                &confirmation,
            )
            .await
        }
        UserCommand::RevokeRole { name, role } => {
            let confirmation = format!("Role {role} is revoked from user {name}");
            let request = pb::AuthUserRevokeRoleRequest { name, role };
            change(
                ctx,
                async |rpc| rpc.auth().user_revoke_role(request.clone()).await,
                &confirmation,
            )
            .await
        }
    }
}

pub(super) async fn role(ctx: &Context, command: RoleCommand) -> Result {
    match command {
        RoleCommand::Add { role } => {
            let request = pb::AuthRoleAddRequest { name: role.clone() };
            change(
                ctx,
                async |rpc| rpc.auth().role_add(request.clone()).await,
                &format!("Role {role} created"),
            )
            .await
        }
        RoleCommand::Delete { role } => {
            let request = pb::AuthRoleDeleteRequest { role: role.clone() };
            change(
                ctx,
                async |rpc| rpc.auth().role_delete(request.clone()).await,
                &format!("Role {role} deleted"),
            )
            .await
        }
        RoleCommand::Get { role } => {
            ctx.printer.role(&role, &get_role(&ctx.client()?, &role).await?)
        }
        RoleCommand::List => ctx.printer.roles(
            &ctx.client()?
                .read(async |rpc| rpc.auth().role_list(pb::AuthRoleListRequest {}).await)
                .await?,
        ),
        RoleCommand::GrantPermission { role, permission, keys } => {
            let (key, range_end) = permission_bounds(ctx, &keys);
            let perm = Some(Permission { perm_type: permission as i32, key, range_end });
            let request = pb::AuthRoleGrantPermissionRequest { name: role.clone(), perm };
            change(
                ctx,
                async |rpc| rpc.auth().role_grant_permission(request.clone()).await,
                &format!("Role {role} updated"),
            )
            .await
        }
        RoleCommand::RevokePermission { role, keys } => {
            let (key, range_end) = permission_bounds(ctx, &keys);
            let noun = if range_end.is_empty() { "key" } else { "range" };
            let subject = format!("Permission of {noun} ");
            let outcome = format!(" is revoked from role {role}");
            let confirmation =
                [subject.into_bytes(), key_range(&keys.key, &range_end), outcome.into_bytes()]
                    .concat();
            let request = pb::AuthRoleRevokePermissionRequest { role, key, range_end };
            change(
                ctx,
                async |rpc| rpc.auth().role_revoke_permission(request.clone()).await,
                &confirmation,
            )
            .await
        }
    }
}

async fn get_role(client: &Client, role: &str) -> Result<pb::AuthRoleGetResponse> {
    client
        .read(async |rpc| {
            rpc.auth().role_get(pb::AuthRoleGetRequest { role: role.to_owned() }).await
        })
        .await
}

fn permission_bounds(ctx: &Context, keys: &KeyRangeArgs) -> (Bytes, Bytes) {
    match keys.bounds() {
        // etcdctl treats an empty key as the smallest key, and ignores the end of the range.
        (key, _) if key.is_empty() && ctx.is_etcdctl() => (Bytes::from_static(b"\0"), Bytes::new()),
        bounds => bounds,
    }
}
