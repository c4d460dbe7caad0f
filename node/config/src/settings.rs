//! The fields that all cores of a cluster share: the section `cluster`, and retention.
//!
//! A new cluster takes them from the file of its first core. From then on they are in the cluster metadata, so that a mistake in
//! the file of one core cannot expire the data of all.

use tributary_access::TenantRegistry;
use tributary_model::Duration;
use tributary_raft::Settings;

use crate::{Config, InvalidValue, Retention};

const RETENTION: &str = "store.retention";
const TIERS: [&str; 4] = ["raw", "minutes", "hours", "exemplars"];

impl Config {
    /// The shared fields of this configuration.
    pub fn settings(&self) -> Settings {
        let mut all = vec![
            (Settings::MAX_ROUND_TRIP.to_owned(), self.cluster.max_round_trip),
            (Settings::REPLACE_AFTER.to_owned(), self.cluster.replace_after),
            (Settings::CERTIFICATE_LIFETIME.to_owned(), self.cluster.certificate_lifetime),
        ];
        let Retention { raw, minutes, hours, exemplars } = self.store.retention;
        all.extend(
            TIERS
                .map(|tier| format!("{RETENTION}.{tier}"))
                .into_iter()
                .zip([raw, minutes, hours, exemplars]),
        );
        Settings(all.into_iter().map(|(name, value)| (name, value.as_ms())).collect())
    }

    /// The default configuration with the shared fields of a cluster. Settings of a newer release are left out.
    pub fn from_settings(settings: &Settings) -> Config {
        let mut config = Config::default();
        for (name, ms) in &settings.0 {
            if let Some(field) = config.shared_field(name) {
                *field = Duration::ms(*ms);
            }
        }
        config
    }

    fn shared_field(&mut self, name: &str) -> Option<&mut Duration> {
        match name {
            Settings::MAX_ROUND_TRIP => return Some(&mut self.cluster.max_round_trip),
            Settings::REPLACE_AFTER => return Some(&mut self.cluster.replace_after),
            Settings::CERTIFICATE_LIFETIME => return Some(&mut self.cluster.certificate_lifetime),
            _ => {}
        }
        let tier = name.strip_prefix(RETENTION)?.strip_prefix('.')?;
        let Retention { raw, minutes, hours, exemplars } = &mut self.store.retention;
        [raw, minutes, hours, exemplars]
            .into_iter()
            .nth(TIERS.iter().position(|known| *known == tier)?)
    }
}

/// Returns `settings` with one change, which is checked like a configuration file. A shorter retention needs `force`.
pub fn change_setting(
    settings: &Settings,
    tenant_registry: &TenantRegistry,
    name: &str,
    value: &str,
    force: bool,
) -> Result<Settings, String> {
    if Config::default().shared_field(name).is_none() {
        return Err(format!("there is no setting {name:?}: see 'tributary ctl settings show'"));
    }
    let mut changed = settings.clone();
    let value: Duration = value.parse().map_err(|error| format!("{value:?} is {error}"))?;
    changed.0.insert(name.into(), value.as_ms());
    let (before, after) = (Config::from_settings(settings), Config::from_settings(&changed));
    if let Some(InvalidValue { path, value, accepted }) = after.invalid_values().first() {
        return Err(format!("{path} would be {value}, and must be {accepted}"));
    }
    let of_tenants = tenant_registry.tenants.values().map(|spec| spec.retention.into());
    for own in of_tenants.chain([Default::default()]) {
        after
            .store
            .retention
            .with(&own)
            .check_not_shorter(&before.store.retention.with(&own), force)?;
    }
    Ok(changed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_fields_survive_as_settings() {
        let text = "{ cluster: { replace_after: 0s }, store: { retention: { raw: 30d } } }";
        let config = Config::parse("test".as_ref(), text).unwrap();
        assert_eq!(Config::from_settings(&config.settings()), config);
    }

    #[test]
    fn a_change_is_checked_and_a_shorter_retention_needs_force() {
        let usual = Config::default().settings();
        let change = |name, value, force| {
            change_setting(&usual, &TenantRegistry::first(), name, value, force)
        };
        assert!(change("store.shards", "1s", false).unwrap_err().contains("no setting"));
        assert!(change("store.retention.raw", "1h", false).unwrap_err().contains("from 1d"));
        assert!(change("store.retention.raw", "30d", false).unwrap_err().contains("--force"));
        assert!(change("store.retention.raw", "30d", true).is_ok());
        assert!(change("store.retention.hours", "900d", false).is_ok());
    }
}
