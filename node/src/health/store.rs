//! The health of the store: it is degraded while shards have failed.

use tributary_store::ShardFailure;

use super::registry::ComponentHealth;

pub fn store(failures: &[ShardFailure]) -> ComponentHealth {
    match failures {
        [] => ComponentHealth::Ok,
        failures => {
            let reasons: Vec<_> = failures.iter().map(ToString::to_string).collect();
            ComponentHealth::degraded(reasons.join("; "))
        }
    }
}

#[cfg(test)]
mod tests {
    use tributary_disk::{DiskError, ErrorKind};
    use tributary_proto::ShardId;

    use super::*;

    #[test]
    fn store_with_a_failed_shard_is_degraded() {
        assert_eq!(store(&[]), ComponentHealth::Ok);
        let error =
            DiskError::new(ErrorKind::Corrupt, "shards/00003", "open", "CURRENT is damaged");
        let failure = ShardFailure { shard: ShardId(3), error, stopped_at: None };
        let ComponentHealth::Degraded { reason } = store(&[failure]) else {
            panic!("not degraded")
        };
        assert!(reason.contains("shard 3") && reason.contains("docs/guides/backup.md"), "{reason}");
    }
}
