//! The fields that all cores of a cluster share: the section `cluster`, and retention.
//!
//! A new cluster takes them from the files of its first cores. From then on they are in the cluster's state, so that a slip in
//! the file of one core cannot expire the data of all.

use tributary_raft::Settings;

use super::{Config, Duration, InvalidValue, Retention, TenantRetention};

const RETENTION: &str = "store.retention";
const TENANTS: &str = "store.tenants";
const TIERS: [&str; 4] = ["raw", "minutes", "hours", "exemplars"];
/// The value that removes a setting of a tenant.
const INHERIT: &str = "inherit";

impl Config {
    /// The shared fields of this configuration.
    pub fn settings(&self) -> Settings {
        let mut all = vec![
            (Settings::MAX_ROUND_TRIP.to_owned(), self.cluster.max_round_trip),
            (Settings::REPLACE_AFTER.to_owned(), self.cluster.replace_after),
        ];
        let Retention { raw, minutes, hours, exemplars } = self.store.retention;
        all.extend(
            TIERS
                .map(|tier| format!("{RETENTION}.{tier}"))
                .into_iter()
                .zip([raw, minutes, hours, exemplars]),
        );
        for (tenant, own) in &self.store.tenants {
            let tiers = TIERS.into_iter().zip([own.raw, own.minutes, own.hours, own.exemplars]);
            all.extend(
                tiers
                    .filter_map(|(tier, kept)| Some((format!("{TENANTS}.{tenant}.{tier}"), kept?))),
            );
        }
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
            _ => {}
        }
        let (section, tier) = name.rsplit_once('.')?;
        let tier = TIERS.iter().position(|known| *known == tier)?;
        if section == RETENTION {
            let Retention { raw, minutes, hours, exemplars } = &mut self.store.retention;
            return [raw, minutes, hours, exemplars].into_iter().nth(tier);
        }
        let tenant = section.strip_prefix(TENANTS)?.strip_prefix('.')?;
        let TenantRetention { raw, minutes, hours, exemplars } =
            self.store.tenants.entry(tenant.into()).or_default();
        [raw, minutes, hours, exemplars].into_iter().nth(tier).map(Option::get_or_insert_default)
    }

    /// How long each tier of a tenant's data is kept. `None` stands for the tenants without settings of their own.
    fn kept(&self, tenant: Option<&String>) -> [Duration; 4] {
        let own = tenant.and_then(|tenant| self.store.tenants.get(tenant)).copied();
        let kept = self.store.retention.with(&own.unwrap_or_default());
        [kept.raw, kept.raw.max(kept.minutes), kept.longest(), kept.exemplars]
    }
}

/// Returns `settings` with one change, which is checked like a configuration file. A shorter retention needs `force`.
pub(crate) fn change_setting(
    settings: &Settings,
    name: &str,
    value: &str,
    force: bool,
) -> Result<Settings, String> {
    if Config::default().shared_field(name).is_none() {
        return Err(format!("there is no setting {name:?}: see 'tributary ctl settings show'"));
    }
    let mut changed = settings.clone();
    if value == INHERIT && name.starts_with(TENANTS) {
        changed.0.remove(name);
    } else {
        let value: Duration = value.parse().map_err(|error| format!("{value:?} is {error}"))?;
        changed.0.insert(name.into(), value.as_ms());
    }
    let (before, after) = (Config::from_settings(settings), Config::from_settings(&changed));
    if let Some(InvalidValue { path, value, accepted }) = after.invalid_values().first() {
        return Err(format!("{path} would be {value}, and must be {accepted}"));
    }
    let mut tenants =
        before.store.tenants.keys().chain(after.store.tenants.keys()).map(Some).chain([None]);
    let is_shorter = |tenant| {
        after.kept(tenant).into_iter().zip(before.kept(tenant)).any(|(new, old)| new < old)
    };
    if !force && tenants.any(is_shorter) {
        return Err("this shortens the retention, and older data is deleted at once and for good: --force confirms it".into());
    }
    Ok(changed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_fields_survive_as_settings() {
        let text = "{ cluster: { replace_after: 0s }, store: { retention: { raw: 30d }, tenants: { shop: { hours: 90d } } } }";
        let config = Config::parse("test".as_ref(), text).unwrap();
        assert_eq!(Config::from_settings(&config.settings()), config);
    }

    #[test]
    fn a_change_is_checked_and_a_shorter_retention_needs_force() {
        let usual = Config::default().settings();
        let refusal = |from, name, value| change_setting(from, name, value, false).unwrap_err();
        assert!(refusal(&usual, "store.shards", "1s").contains("no setting"));
        assert!(refusal(&usual, "store.retention.raw", "1h").contains("from 1d"));
        assert!(refusal(&usual, "store.tenants.shop.raw", "30d").contains("--force"));
        let longer = change_setting(&usual, "store.tenants.shop.hours", "900d", false).unwrap();
        assert!(refusal(&longer, "store.tenants.shop.hours", INHERIT).contains("--force"));
        assert_eq!(change_setting(&longer, "store.tenants.shop.hours", INHERIT, true), Ok(usual));
    }
}
