//! `tributary ctl backup`.

use anyhow::{Result, ensure};
use clap::Subcommand;
use serde_json::json;
use tributary_admin_proto::json::backup_to_json;
use tributary_admin_proto::{
    BackupStatus, CreateBackupRequest, ListBackupsRequest, RestorablePeriod, StatusResponse,
    VerifyBackupRequest,
};
use tributary_model::rfc3339;
use tributary_time::Timestamp;

use crate::client::{AdminArgs, Output, print_json};
use crate::progress::follow;
use crate::table::{age, size, table};

#[derive(Subcommand)]
pub enum BackupCommand {
    /// Lists the times that can be restored
    List(AdminArgs),
    /// Uploads the tables of all shards now, as the cores do once a day
    Create(AdminArgs),
    /// Reads the whole backup and checks it, as a core does once a week
    Verify(AdminArgs),
}

pub(crate) async fn run(command: BackupCommand) -> Result<()> {
    match command {
        BackupCommand::List(admin) => list(admin).await,
        BackupCommand::Create(admin) => create(admin).await,
        BackupCommand::Verify(admin) => verify(admin).await,
    }
}

/// One line about the backup, for the cluster status.
pub(crate) fn summary(backup: Option<&BackupStatus>) -> String {
    let Some(BackupStatus { url, complete_ms, pending_shards, verified_ms, .. }) = backup else {
        return "none: see docs/guides/backup.md".into();
    };
    match complete_ms {
        Some(_) => {
            format!("{url}: complete as of {}, verified {}", age(*complete_ms), age(*verified_ms))
        }
        None => format!("{url}: not complete yet, shards to upload: {pending_shards}"),
    }
}

async fn list(admin: AdminArgs) -> Result<()> {
    let listed = admin.call(async |core| core.list_backups(ListBackupsRequest {}).await).await?;
    let status = admin.status().await?;
    let bytes = listed.bytes;
    let objects = listed.objects;
    let times = |period: &RestorablePeriod| {
        [period.from_ms, period.to_ms].map(Timestamp::from_ms).map(rfc3339::format)
    };
    if admin.output == Output::Json {
        let periods: Vec<_> = listed
            .periods
            .iter()
            .map(times)
            .map(|[from, to]| json!({ "from": from, "to": to }))
            .collect();
        let backup = status.backup.as_ref().map(backup_to_json);
        print_json(
            &json!({ "backup": backup, "bytes": bytes, "objects": objects, "periods": periods }),
        );
        return Ok(());
    }
    println!("{}\n{} in {objects} objects\n", summary(status.backup.as_ref()), size(bytes));
    let header = ["CAN RESTORE", "FROM", "TO"].map(str::to_owned);
    let rows = listed.periods.iter().map(times).map(|[from, to]| {
        if from == to {
            ["one moment".into(), from, String::new()]
        } else {
            ["any moment".into(), from, to]
        }
    });
    print!("{}", table([header].into_iter().chain(rows).collect()));
    Ok(())
}

async fn create(admin: AdminArgs) -> Result<()> {
    admin.call(async |core| core.create_backup(CreateBackupRequest {}).await).await?;
    let status = follow(&admin, |status| {
        let pending = status.backup.as_ref()?.pending_shards;
        (pending > 0).then(|| format!("shards left: {pending} of {}", status.shards.len()))
    });
    print_result(&status.await?, admin.output, "The tables of all shards are in the backup.");
    Ok(())
}

async fn verify(admin: AdminArgs) -> Result<()> {
    let round =
        admin.call(async |core| core.verify_backup(VerifyBackupRequest {}).await).await?.round;
    let latest_verification = |status: &StatusResponse| {
        status.backup.as_ref().and_then(|backup| backup.verification.clone())
    };
    let status = follow(&admin, |status| match latest_verification(status)? {
        earlier if earlier.round < round => Some("listing the objects".into()),
        now => (!now.is_finished)
            .then(|| format!("read {} of {}", size(now.read_bytes), size(now.total_bytes))),
    });
    let status = status.await?;
    let verification = latest_verification(&status).unwrap_or_default();
    ensure!(
        verification.problems.is_empty(),
        "the backup is damaged:\n  {}\nThe cores upload new tables now. See 'When the backup is damaged' in docs/guides/backup.md",
        verification.problems.join("\n  ")
    );
    print_result(
        &status,
        admin.output,
        &format!("The backup is intact: {} were read and checked.", size(verification.total_bytes)),
    );
    Ok(())
}

fn print_result(status: &StatusResponse, output: Output, sentence: &str) {
    match output {
        Output::Json => print_json(&json!(status.backup.as_ref().map(backup_to_json))),
        Output::Table => println!("{sentence}"),
    }
}
