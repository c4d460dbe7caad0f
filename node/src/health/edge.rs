//! The health of an edge, derived from its metrics.

use tributary_edge::EdgeMetrics;

use super::registry::ComponentHealth;

pub fn edge(metrics: &EdgeMetrics, journal_limit_bytes: u64) -> ComponentHealth {
    let reasons = [
        disk_failing(metrics),
        journal_full(metrics, journal_limit_bytes),
        core_behind(metrics),
        journal_damaged(metrics),
        fingerprints_damaged(metrics),
    ];
    let reasons: Vec<_> = reasons.into_iter().flatten().collect();
    if reasons.is_empty() {
        ComponentHealth::Ok
    } else {
        ComponentHealth::degraded(reasons.join("; "))
    }
}

fn disk_failing(metrics: &EdgeMetrics) -> Option<String> {
    if metrics.disk_full.get() > 0 {
        let reason = "the disk is full: the edge rejects requests, and clients retry them, until the cores and the \
            destinations have taken its backlog, or you free space or enlarge the disk";
        return Some(reason.into());
    }
    let error = metrics.journal_error.get()?;
    Some(format!(
        "the journal cannot be written, so the edge rejects requests: {error}; check the disk"
    ))
}

fn journal_full(metrics: &EdgeMetrics, limit_bytes: u64) -> Option<String> {
    let bytes = metrics.journal_bytes.get();
    (bytes > limit_bytes).then(|| {
        format!(
            "the journal has {bytes} bytes, more than its limit of {limit_bytes}: the edge rejects requests, and \
             clients retry them, until the outbox has taken older data"
        )
    })
}

/// The edge is degraded if the core has not acknowledged a window this many seconds after its end.
/// Queries wait for as long.
const MAX_UNACKED_AGE_S: u64 = 60;

fn core_behind(metrics: &EdgeMetrics) -> Option<String> {
    let seconds = metrics.unacked_age_seconds.get();
    (seconds > MAX_UNACKED_AGE_S).then(|| {
        format!(
            "the core has not acknowledged windows that ended {seconds} s ago: the edge keeps them in its outbox and \
             sends them again; its log names the shards that fail, with the reason"
        )
    })
}

/// Describes the damage that was found in the journal at the last start, if any. It is reported
/// until the next start, so that operators see it later too.
fn journal_damaged(metrics: &EdgeMetrics) -> Option<String> {
    let records = metrics.journal_damaged_records.get();
    let bytes = metrics.journal_damaged_bytes.get();
    (records > 0 || bytes > 0).then(|| {
        format!(
            "at the last start {bytes} bytes of the journal were damaged and {records} records lost: spans in them that \
             had not reached the core are lost; check the disk, and restart the edge to clear this message"
        )
    })
}

fn fingerprints_damaged(metrics: &EdgeMetrics) -> Option<String> {
    let records = metrics.dedup_damaged_records.get();
    (records > 0).then(|| {
        format!(
            "at the last start {records} records of the duplicate detection were damaged, with up to 1024 requests \
             each: if a client sends one of these requests again, it counts twice; check the disk"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edge_is_degraded_while_its_journal_is_full() {
        let metrics = EdgeMetrics::default();
        metrics.journal_bytes.set(10);
        assert_eq!(edge(&metrics, 10), ComponentHealth::Ok);
        metrics.journal_bytes.set(11);
        let ComponentHealth::Degraded { reason } = edge(&metrics, 10) else {
            panic!("not degraded")
        };
        assert!(
            reason.starts_with("the journal has 11 bytes, more than its limit of 10"),
            "{reason}"
        );
        metrics.journal_bytes.set(9);
        assert_eq!(edge(&metrics, 10), ComponentHealth::Ok);
    }

    #[test]
    fn edge_is_degraded_while_its_disk_fails_or_is_full() {
        let metrics = EdgeMetrics::default();
        let says = |text: &str| match edge(&metrics, 10) {
            ComponentHealth::Degraded { reason } => reason.contains(text),
            _ => false,
        };
        metrics.journal_error.set(Some("input/output error".into()));
        assert!(says("input/output error"));
        metrics.disk_full.set(1);
        assert!(says("the disk is full"));
    }

    #[test]
    fn edge_is_degraded_while_the_core_is_behind() {
        let metrics = EdgeMetrics::default();
        metrics.unacked_age_seconds.set(MAX_UNACKED_AGE_S);
        assert_eq!(edge(&metrics, 10), ComponentHealth::Ok);
        metrics.unacked_age_seconds.set(4000);
        let ComponentHealth::Degraded { reason } = edge(&metrics, 10) else {
            panic!("not degraded")
        };
        assert!(reason.contains("windows that ended 4000 s ago"), "{reason}");
    }

    #[test]
    fn edge_is_degraded_after_a_start_with_damaged_files() {
        let metrics = EdgeMetrics::default();
        metrics.journal_damaged_records.set(3);
        metrics.journal_damaged_bytes.set(700);
        let ComponentHealth::Degraded { reason } = edge(&metrics, 10) else {
            panic!("not degraded")
        };
        assert!(
            reason.contains("700 bytes of the journal were damaged and 3 records lost"),
            "{reason}"
        );
        assert!(
            reason.contains("check the disk") && !reason.contains("; at the last start"),
            "{reason}"
        );
        metrics.dedup_damaged_records.set(2);
        let ComponentHealth::Degraded { reason } = edge(&metrics, 10) else {
            panic!("not degraded")
        };
        assert!(
            reason.contains("; at the last start 2 records of the duplicate detection"),
            "{reason}"
        );
    }
}
