//! `kill -9` under load, sometimes during startup. The machine's page cache survives.

use rand::Rng;

use super::Trial;

pub(super) async fn round(trial: &mut Trial) -> anyhow::Result<()> {
    if !trial.server.is_running() && trial.rng.gen_bool(0.15) {
        trial.server.spawn()?;
        trial.pause(0, 500).await;
        trial.kill(|| ()).await?;
    }
    if !trial.begin().await? {
        return Ok(());
    }
    let load = trial.take_clients()?.load(trial.server.ports());
    trial.pause_for_load().await;
    trial.note_duplicates().await;
    trial.kill(|| ()).await?;
    trial.clients = Some(load.stop().await?);
    Ok(())
}

/// Reports refusals and the warnings of queries, which only a fault of the disk can justify.
pub(super) fn check_undisturbed(trial: &mut Trial) -> anyhow::Result<()> {
    let refused = trial.clients()?.seen().refused;
    if refused > 0 {
        trial.violate(format!("{refused} requests were refused, although the disk works"));
    }
    if !trial.report.warnings.is_empty() {
        trial.violate("queries had warnings, although the disk works".into());
    }
    Ok(())
}
