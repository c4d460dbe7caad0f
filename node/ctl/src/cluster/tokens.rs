//! The commands that let new nodes and clients in: `edge token`, `core token`, `token` and `ca`.

use std::net::Ipv6Addr;
use std::path::PathBuf;

use anyhow::{Result, anyhow};
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use tributary_access::stored::Field;
use tributary_access::{Fingerprint, new_secret};
use tributary_admin_proto::json::scope_to_json;
use tributary_admin_proto::{
    CreateTokenRequest, ListTokensRequest, RevokeTokenRequest, ServedArchive, TokenInfo,
};
use tributary_client::SCRIPT_PATH;
use tributary_identity::{JoinToken, Role};
use tributary_model::{Duration, EdgeScope};

use super::scopes::describe;
use crate::client::{AdminArgs, Output, print_json, write_secret};
use crate::table::{after, expiry, table};

#[derive(Args)]
pub struct TokenArgs {
    /// Host name or IP address under which others reach the node. Without one, the node listens on
    /// loopback only
    #[arg(long = "host", value_name = "HOST")]
    hosts: Vec<String>,
    /// Name of the node. It replaces a disconnected node of the same name. The default is an unused
    /// name
    #[arg(long)]
    name: Option<String>,
    /// How long the token can be used. A node needs it only for its first start
    #[arg(long, value_name = "DURATION", default_value = "1h")]
    ttl: Duration,
    /// How many nodes can join with the token
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    uses: u32,
    /// Admin ports for the printed command, if the node reaches the cores under other addresses than
    /// they advertise, such as port 443
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    join: Vec<String>,
    /// Writes only the token to this file, for the node's --token-file
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Subcommand)]
pub enum TokenCommand {
    /// Lists the tokens that can still be used
    List(AdminArgs),
    /// Revokes a token. Nodes that have already joined with it stay in the cluster
    Revoke {
        id: String,
        #[command(flatten)]
        admin: AdminArgs,
    },
}

impl TokenArgs {
    /// Creates a join token, and prints the command that uses it, or writes it to `--token-file`.
    /// `location` is the region of an edge, or the zone of a core.
    pub(crate) async fn create(
        self,
        role: Role,
        location: String,
        scope: Option<EdgeScope>,
    ) -> Result<()> {
        let TokenArgs { hosts, name, ttl, uses, join, token_file, admin } = self;
        let listen = match &hosts[..] {
            [] if location == "*" => " --region REGION --host HOST --listen 0.0.0.0",
            [] => "",
            hosts if hosts.iter().any(|host| host.parse::<Ipv6Addr>().is_ok()) => " --listen ::",
            _ => " --listen 0.0.0.0",
        };
        let secret = new_secret();
        let is_for_cores = role == Role::Core;
        let name = name.unwrap_or_default();
        let info = TokenInfo {
            is_for_cores,
            name,
            location,
            hosts,
            uses_left: uses,
            expires_ms: after(ttl).as_ms(),
            id: String::new(),
            scope: scope.to_field(),
        };
        let request = CreateTokenRequest {
            sha256: Fingerprint::digest(&secret).to_string(),
            token: Some(info),
        };
        let mut answer = admin.call(async |core| core.create_token(request).await).await?;
        if let Some(first) = join.first() {
            if let Some(archive) = &mut answer.archive {
                archive.address.clone_from(first);
            }
            answer.cores = join;
        }
        let token = JoinToken {
            ca: answer.ca_sha256.try_into().map_err(|error: &str| anyhow!(error))?,
            secret,
        };
        if let Some(file) = token_file {
            return write_secret(&file, &token.to_string());
        }
        let role = if is_for_cores { "core" } else { "edge" };
        let arguments = format!("{role} --join {}{listen}", answer.cores.join(","));
        let command = format!("TRIBUTARY_TOKEN={token} tributary {arguments}");
        let install = answer.archive.map(|archive| install_command(&archive, &token, &arguments));
        match admin.output {
            Output::Json => print_json(
                &json!({ "token": token.to_string(), "join": answer.cores, "command": command, "install": install }),
            ),
            Output::Table => {
                let effect = if install.is_some() {
                    "It installs the release of the cores as a service."
                } else {
                    "Later starts need no token."
                };
                eprintln!("Run this on the new machine within {ttl}. {effect}");
                println!("{}", install.unwrap_or(command));
            }
        }
        Ok(())
    }
}

/// The install command: it fetches `install.sh` from a core, and runs it if its hash is right. The
/// hashes stand in for the core's certificate, which the new machine cannot verify yet. `echo` is
/// part of the shell, so no process has the token as an argument.
fn install_command(archive: &ServedArchive, token: &JoinToken, arguments: &str) -> String {
    let ServedArchive { address, script_sha256, archive_sha256 } = archive;
    // Like a node, it tries the proxy of the environment first.
    let curl = r#"curl -gfsSk -m 20 "$u""#;
    let wget = r#"wget -qO- -T 20 -t 1 --no-check-certificate "$u""#;
    let fetch =
        format!(r#"{{ {curl} || {curl} --noproxy '*' || {wget} || {wget} --no-proxy; }} >"$f""#);
    let check = format!(r#"echo "{script_sha256}  $f" | sha256sum -c --quiet"#);
    let run =
        format!(r#"echo {token} | sh "$f" {arguments} --sha256 {archive_sha256} --token-file -"#);
    format!(
        r#"(u='https://{address}{SCRIPT_PATH}' f=$(mktemp); trap 'rm "$f"' EXIT; {fetch} && {check} && {run})"#
    )
}

pub(crate) async fn run(command: TokenCommand) -> Result<()> {
    let admin = match command {
        TokenCommand::List(admin) => admin,
        TokenCommand::Revoke { id, admin } => {
            admin.call(async |core| core.revoke_token(RevokeTokenRequest { id }).await).await?;
            admin
        }
    };
    let tokens =
        admin.call(async |core| core.list_tokens(ListTokensRequest {}).await).await?.tokens;
    if admin.output == Output::Json {
        print_json(&tokens.iter().map(token_to_json).collect());
        return Ok(());
    }
    let header = ["ID", "ROLE", "NAME", "REGION OR ZONE", "HOSTS", "USES LEFT", "EXPIRES", "SCOPE"]
        .map(str::to_owned);
    print!("{}", table([header].into_iter().chain(tokens.into_iter().map(token_row)).collect()));
    Ok(())
}

fn token_to_json(token: &TokenInfo) -> Value {
    json!({
        "id": token.id,
        "role": role_name(token),
        "name": token.name,
        "location": token.location,
        "hosts": token.hosts,
        "uses_left": token.uses_left,
        "expires_ms": token.expires_ms,
        "scope": token.scope.as_ref().map(scope_to_json),
    })
}

fn token_row(token: TokenInfo) -> [String; 8] {
    let role = role_name(&token).to_owned();
    [
        token.id,
        role,
        token.name,
        token.location,
        token.hosts.join(","),
        token.uses_left.to_string(),
        expiry(Some(token.expires_ms)),
        if token.is_for_cores { "-".into() } else { describe(token.scope.as_ref()) },
    ]
}

fn role_name(token: &TokenInfo) -> &'static str {
    if token.is_for_cores { "core" } else { "edge" }
}
