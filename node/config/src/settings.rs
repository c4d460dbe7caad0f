//! The fields that all cores of a cluster share: the section `cluster`, and retention.
//!
//! A new cluster takes them from the file of its first core. From then on they are in the cluster
//! metadata, so that a mistake in the file of one core cannot expire the data of all.

use std::collections::BTreeMap;

use serde_json::Value;
use tributary_metadata::{RetentionPolicy, Settings};

use crate::read::read;
use crate::{Cluster, Config, InvalidValue, Retention};

impl Config {
    /// The fields of this configuration that all cores of a cluster share.
    pub fn settings(&self) -> Settings {
        let Cluster { max_round_trip, replace_after, certificate_lifetime } = self.cluster;
        let Retention { raw, minutes, hours, exemplars, samples } = self.store.retention;
        Settings {
            max_round_trip,
            replace_after,
            certificate_lifetime,
            retention: RetentionPolicy { raw, minutes, hours, exemplars, samples },
        }
    }

    /// The default configuration with the shared fields of a cluster.
    pub fn from_settings(settings: &Settings) -> Config {
        let Settings { max_round_trip, replace_after, certificate_lifetime, retention } = *settings;
        let RetentionPolicy { raw, minutes, hours, exemplars, samples } = retention;
        let mut config = Config::default();
        config.store.retention = Retention { raw, minutes, hours, exemplars, samples };
        Config {
            cluster: Cluster { max_round_trip, replace_after, certificate_lifetime },
            ..config
        }
    }
}

/// The cluster settings that a valid configuration file sets explicitly, even if to their default
/// values. The map has their paths, and their values in milliseconds.
pub fn settings_named_in(text: &str) -> BTreeMap<String, u64> {
    let mut settings = read::<Config>(text).unwrap_or_default().settings().by_name();
    let tree = read::<Value>(text).unwrap_or_default();
    settings.retain(|path, _| tree.pointer(&format!("/{}", path.replace('.', "/"))).is_some());
    settings
}

/// Returns `settings` with one change, which is checked like a configuration file.
pub fn change_setting(mut settings: Settings, name: &str, value: &str) -> Result<Settings, String> {
    let field = settings.named(name).ok_or_else(|| {
        format!("there is no setting {name:?}: see 'tributary ctl settings show'")
    })?;
    *field = value.parse().map_err(|error| format!("{value:?} is {error}"))?;
    match Config::from_settings(&settings).invalid_values().first() {
        Some(InvalidValue { path, value, accepted }) => {
            Err(format!("{path} would be {value}, and must be {accepted}"))
        }
        None => Ok(settings),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_is_named_also_with_its_default_value() {
        let text = "store: { retention: { raw: 40d, exemplars: 1s } }\nmemory: 1GiB";
        let named = [("exemplars", 1000), ("raw", 40 * 86_400_000)];
        let named = named.map(|(name, ms)| (format!("store.retention.{name}"), ms));
        assert_eq!(settings_named_in(text), named.into());
        assert!(settings_named_in("").is_empty());
    }

    #[test]
    fn shared_fields_survive_as_settings() {
        let text = "{ cluster: { replace_after: 0s }, store: { retention: { raw: 30d } } }";
        let config = Config::parse("test".as_ref(), text).unwrap();
        assert_eq!(Config::from_settings(&config.settings()), config);
    }

    #[test]
    fn a_raw_retention_beyond_the_default_of_hours_extends_that_too() {
        let changed = change_setting(Settings::default(), "store.retention.raw", "500d").unwrap();
        let effective = changed.retention.effective(Default::default());
        assert_eq!(effective.hours, tributary_model::Duration::days(500));
    }

    #[test]
    fn a_change_is_checked() {
        let change = |name, value| change_setting(Settings::default(), name, value);
        assert!(change("store.shards", "1s").unwrap_err().contains("no setting"));
        assert!(change("store.retention.raw", "1h").unwrap_err().contains("from 1d"));
        assert_eq!(
            change("store.retention.hours", "900d").unwrap().retention.hours,
            tributary_model::Duration::days(900)
        );
    }
}
