//! `kill -9` under load, sometimes during startup. The machine's page cache survives.

use rand::Rng;

use super::Run;

pub(super) async fn round(run: &mut Run) -> anyhow::Result<()> {
    if !run.server.is_running() && run.rng.gen_bool(0.15) {
        run.server.spawn()?;
        run.pause(0, 500).await;
        run.kill(|| ()).await?;
    }
    if !run.begin().await? {
        return Ok(());
    }
    let load = run.take_crew()?.load(run.server.ports());
    run.pause_for_load().await;
    run.note_duplicates().await;
    run.kill(|| ()).await?;
    run.crew = Some(load.stop().await?);
    Ok(())
}

/// Reports refusals and the warnings of queries, which only a fault of the disk can justify.
pub(super) fn check_undisturbed(run: &mut Run) -> anyhow::Result<()> {
    let refused = run.crew()?.seen().refused;
    if refused > 0 {
        run.violate(format!("{refused} requests were refused, although the disk works"));
    }
    if !run.report.warnings.is_empty() {
        run.violate("queries had warnings, although the disk works".into());
    }
    Ok(())
}
