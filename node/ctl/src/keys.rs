//! `tributary ctl key`. An API key is generated here, and only its hash is sent to the cluster.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use tributary_access::{Fingerprint, new_key};
use tributary_admin_proto::registration_client::RegistrationClient;
use tributary_admin_proto::{
    CreateKeyRequest, KeyInfo, ListKeysRequest, RecoverKeyRequest, RevokeKeyRequest,
};
use tributary_client::{check_key, read_secret};
use tributary_identity::{IdentityRecord, OPERATOR_KEY_FILE};
use tributary_model::Duration;
use tributary_tls::pki::NodeKey;

use crate::client::{AdminArgs, Output, print_json, warn_of_lagging_nodes, write_secret};
use crate::table::{after, age, expiry, table};

#[derive(Subcommand)]
pub enum KeyCommand {
    /// Creates an API key and prints it. It cannot be shown again
    Create(Box<CreateArgs>),
    /// Lists the API keys, without their secrets
    List(AdminArgs),
    /// Revokes an API key, and names the nodes that may still accept it
    Revoke {
        name: String,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Replaces the API key named `operator` and writes the new one to the data folder. Needs only
    /// the data folder of a running core
    Recover(AdminArgs),
}

#[derive(Args)]
pub struct CreateArgs {
    /// Name by which the key is listed and revoked
    name: String,
    /// Tenants whose data the API key can access. With several, each request names one in the
    /// header X-Scope-OrgID
    #[arg(
        long = "tenant",
        value_name = "TENANT",
        value_delimiter = ',',
        required_unless_present = "operator",
        requires = "scopes"
    )]
    tenants: Vec<String>,
    /// What the key may do with that data
    #[arg(long = "scope", value_name = "SCOPE", value_delimiter = ',', value_parser = ["write", "read", "delete", "rules"])]
    scopes: Vec<String>,
    /// Creates an operator key: an API key that administers the cluster and belongs to no tenant
    #[arg(long, conflicts_with_all = ["tenants", "scopes"])]
    operator: bool,
    /// Makes the operator key read-only, for scrapers and browsers. Edges accept only read-only
    /// operator keys
    #[arg(long, requires = "operator", conflicts_with = "tenants")]
    read_only: bool,
    /// Time after which the key expires, such as 90d. The default is never
    #[arg(long, value_name = "DURATION")]
    ttl: Option<Duration>,
    /// Imports an API key that clients already have, from this file or - for standard input
    #[arg(long, value_name = "FILE")]
    from_file: Option<PathBuf>,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(crate) async fn run(command: KeyCommand) -> Result<()> {
    match command {
        KeyCommand::Create(args) => create(*args).await,
        KeyCommand::List(admin) => list(admin).await,
        KeyCommand::Revoke { name, admin } => {
            let request = RevokeKeyRequest { name: name.clone() };
            let changed = admin.call(async |core| core.revoke_key(request).await).await?;
            match admin.output {
                Output::Json => print_json(&json!({ "name": name, "behind": changed.behind })),
                Output::Table => println!("revoked {name}"),
            }
            warn_of_lagging_nodes(&changed, "may still accept the API key");
            Ok(())
        }
        KeyCommand::Recover(admin) => recover(admin).await,
    }
}

async fn create(args: CreateArgs) -> Result<()> {
    let CreateArgs { name, tenants, scopes, operator, read_only, ttl, from_file, admin } = args;
    let secret = from_file.as_deref().map_or_else(|| Ok(new_key()), read_existing)?;
    let info = KeyInfo {
        name: name.clone(),
        tenants,
        scopes,
        is_operator: operator,
        is_read_only: read_only,
        expires_ms: ttl.map(|ttl| after(ttl).as_ms()),
        ..KeyInfo::default()
    };
    let request =
        CreateKeyRequest { sha256: Fingerprint::digest(&secret).to_string(), key: Some(info) };
    let changed = admin.call(async |core| core.create_key(request).await).await?;
    let shown = from_file.is_none().then_some(secret);
    match (admin.output, shown) {
        (Output::Json, key) => {
            print_json(&json!({ "name": name, "key": key, "behind": changed.behind }));
        }
        (Output::Table, Some(key)) => println!("{key}"),
        (Output::Table, None) => println!("created {name}"),
    }
    warn_of_lagging_nodes(&changed, "refuse the API key");
    Ok(())
}

fn read_existing(file: &Path) -> Result<String> {
    let key = read_secret(Some(file), "")?.unwrap_or_default();
    check_key(&key).with_context(|| format!("{} is not usable", file.display()))?;
    Ok(key)
}

async fn list(admin: AdminArgs) -> Result<()> {
    let keys = admin.call(async |core| core.list_keys(ListKeysRequest {}).await).await?.keys;
    if admin.output == Output::Json {
        print_json(&keys.into_iter().map(key_to_json).collect());
        return Ok(());
    }
    let header = ["NAME", "TENANTS", "PERMISSIONS", "CREATED", "EXPIRES"].map(str::to_owned);
    let rows = keys.into_iter().map(|key| {
        let may = match (key.is_operator, key.is_read_only) {
            (true, true) => "observe the cluster".into(),
            (true, false) => "operate the cluster".into(),
            (false, _) => key.scopes.join(","),
        };
        [key.name, key.tenants.join(","), may, age(Some(key.created_ms)), expiry(key.expires_ms)]
    });
    print!("{}", table([header].into_iter().chain(rows).collect()));
    Ok(())
}

fn key_to_json(key: KeyInfo) -> Value {
    let KeyInfo { name, tenants, scopes, is_operator, is_read_only, created_ms, expires_ms } = key;
    json!({
        "name": name,
        "tenants": tenants,
        "scopes": scopes,
        "operator": is_operator,
        "read_only": is_read_only,
        "created_ms": created_ms,
        "expires_ms": expires_ms,
    })
}

async fn recover(admin: AdminArgs) -> Result<()> {
    let key = new_key();
    let file = admin.data.join(OPERATOR_KEY_FILE);
    let sha256 = Fingerprint::digest(&key).to_string();
    let (node_key, credentials) = IdentityRecord::read(&admin.data)?;
    let proof = Some(node_key.prove("RecoverKey", &sha256)?);
    // An edge has no key of the CA, and the core says so.
    let ca_proof =
        NodeKey::from_pem(&credentials.ca_key).and_then(|key| key.prove("RecoverKey", &sha256));
    let request = RecoverKeyRequest { proof, sha256, ca_proof: ca_proof.ok() };
    let mut core = RegistrationClient::new(admin.connect().await?);
    let changed = admin.answer(core.recover_key(request)).await?;
    write_secret(&file, &key)?;
    match admin.output {
        Output::Json => print_json(&json!({ "file": file, "behind": changed.behind })),
        Output::Table => println!(
            "The new operator key is in {}, and the earlier one is revoked.",
            file.display()
        ),
    }
    Ok(())
}
