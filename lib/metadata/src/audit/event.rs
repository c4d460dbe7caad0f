//! What the audit log says about each command. No match here has a default arm, so a new command
//! does not compile until someone has decided whether it is audited.

use std::collections::BTreeSet;

use tributary_access::{Key, RegistryChange, Role};
use tributary_model::Duration;

use super::shortened;
use crate::backup::BackupChange;
use crate::ca_rotation::CaChange;
use crate::cluster_metadata::ClusterMetadata;
use crate::metadata_command::MetadataCommand;
use crate::registrations::Token;
use crate::rollout::RolloutChange;
use crate::rule_states::{DocumentChanges, Documents};
use crate::settings::Settings;

/// An audited action, with the object that it concerns. It never contains a secret, or the text of
/// a file that may contain one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditEvent {
    /// The kind of action, such as `key.create`.
    pub action: String,
    /// The tenants that the action concerns, separated by commas.
    pub tenant: String,
    pub details: String,
}

impl AuditEvent {
    pub fn new(action: &str, details: impl ToString) -> Self {
        let details = shortened(printable(&details.to_string()));
        AuditEvent { action: action.into(), tenant: String::new(), details }
    }

    #[must_use]
    pub fn with_tenant(self, tenant: impl ToString) -> Self {
        AuditEvent { tenant: shortened(tenant.to_string()), ..self }
    }
}

impl ClusterMetadata {
    /// Describes a command that is about to be proposed, unless it is the cluster's own
    /// bookkeeping.
    pub fn audit_event(&self, command: &MetadataCommand) -> Option<AuditEvent> {
        use MetadataCommand::*;
        let core = |id| self.membership.cores.get(id).map_or("", |core| &core.name);
        Some(match command {
            ChangeRegistry(change) => self.registry_event(change)?,
            PutRuleFiles { files, .. } => rules_event(files, &self.rule_files)?,
            ChangeSettings { from, to } => settings_event(*from, *to),
            CreateToken { fingerprint, token, .. } => {
                let Token { is_for_cores, location, hosts, uses_left, scope, .. } = token;
                let role = if *is_for_cores { "cores" } else { "edges" };
                let id = Token::id(fingerprint);
                let scope =
                    scope.as_ref().map(|scope| format!(", for {scope}")).unwrap_or_default();
                let details = format!(
                    "{id}: {uses_left} {role} in {location:?} with the hosts {hosts:?}{scope}"
                );
                AuditEvent::new("token.create", details)
            }
            RevokeToken { fingerprint } => AuditEvent::new("token.revoke", Token::id(fingerprint)),
            Join(applicant) => {
                let admitted = self.registrations.admit(applicant);
                let name =
                    admitted.map_or(applicant.wanted_name.clone(), |(name, _)| name.to_string());
                let token = Token::id(&applicant.token);
                AuditEvent::new("node.join", format!("{name} with the token {token}"))
            }
            EndRegistration { key, .. } => {
                let name = self.registrations.for_key(key).map(|(name, _)| name.to_string());
                AuditEvent::new("node.revoke", name.as_ref().unwrap_or(key))
            }
            SetScope { edge, scope } => AuditEvent::new(
                "edge.scope",
                format!("{edge}: {scope}; {} bytes a second", scope.max_rate),
            ),
            RemoveEdges { ids } => {
                let names = ids.iter().filter_map(|id| Some(&self.edges.get(id)?.name));
                AuditEvent::new("edge.remove", list(names))
            }
            PutCore { id, .. } if self.membership.cores.contains_key(id) => return None,
            PutCore { member, .. } => AuditEvent::new("core.add", &member.name),
            DrainCore { id, .. } => AuditEvent::new("core.drain", core(id)),
            RemoveCore { id } => AuditEvent::new("core.remove", core(id)),
            ReplaceCore { id } => AuditEvent::new("core.replace", core(id)),
            FinishUpgrade => AuditEvent::new("upgrade.finish", ""),
            ChangeRollout(change) => self.rollout_event(change)?,
            SkipEntry(entry) => {
                let details = format!("entry {} of shard {}", entry.index, entry.shard);
                AuditEvent::new("shard.skip_entry", details)
            }
            BeginRebuild { shard, accepts_loss, .. } => {
                let loss = if *accepts_loss { ", accepting a loss" } else { "" };
                AuditEvent::new("shard.rebuild", format!("shard {shard}{loss}"))
            }
            AcknowledgeLoss { id } => AuditEvent::new("loss.acknowledge", id),
            ChangeCa(CaChange::RotateCa { to, .. }) => AuditEvent::new("ca.rotate", to.current),
            ChangeCa(CaChange::WithdrawCa { previous, .. }) => {
                AuditEvent::new("ca.withdraw", previous)
            }
            ChangeBackup { change: BackupChange::MetadataUploaded { key, .. }, .. }
                if *key != self.backup.key =>
            {
                AuditEvent::new("backup.key", format!("the key with the fingerprint {key}"))
            }
            Barrier
            | ChangeCa(CaChange::ConfirmCa { .. })
            | Audited { .. }
            | RecordAudit(_)
            | SignOut { .. }
            | JoinEdge { .. }
            | PutFeed { .. }
            | LogDelete { .. }
            | ExpireEdges { .. }
            | JournalSent { .. }
            | Placed { .. }
            | FinishRebuilds { .. }
            | ChangeBackup { .. }
            | RecordLoss(_) => return None,
        })
    }

    /// Describes a step of a rolling upgrade for the audit log, if it is audited. The reports of
    /// edges are not, or one edge could evict the records of all nodes.
    fn rollout_event(&self, change: &RolloutChange) -> Option<AuditEvent> {
        match change {
            RolloutChange::Installed { node, release, .. } if node.is_core() => {
                let known = self.rollout.nodes.get(node).map(|known| &known.release);
                let details = format!("{release} on {node}");
                (known != Some(release)).then(|| AuditEvent::new("upgrade.install", details))
            }
            RolloutChange::Failed { node, release, .. } if node.is_core() => {
                Some(AuditEvent::new("upgrade.abort", format!("{release} on {node}")))
            }
            RolloutChange::ForgetFailures => Some(AuditEvent::new("upgrade.retry", "")),
            RolloutChange::AcquireLock { .. }
            | RolloutChange::Installed { .. }
            | RolloutChange::Failed { .. } => None,
        }
    }

    fn registry_event(&self, change: &RegistryChange) -> Option<AuditEvent> {
        use RegistryChange::*;
        Some(match change {
            // Files from git or Helm are applied again and again.
            PutTenant { name, spec } if self.tenant_registry.tenants.get(name) == Some(spec) => {
                return None;
            }
            PutTenant { name, spec } => {
                let action = if spec.revision == 0 { "tenant.create" } else { "tenant.change" };
                let known = self.tenant_registry.tenants.get(name).cloned().unwrap_or_default();
                let parts = [
                    ("retention", known.retention != spec.retention),
                    ("limits", known.limits != spec.limits),
                    ("metrics", known.metrics != spec.metrics),
                    ("tail_sampling", known.tail_sampling != spec.tail_sampling),
                    ("otlp_metrics", known.otlp_metrics != spec.otlp_metrics),
                    ("ha_pairs", known.ha_pairs != spec.ha_pairs),
                ];
                let changed = parts.iter().filter(|(_, differs)| *differs).map(|(part, _)| part);
                AuditEvent::new(action, list(changed)).with_tenant(name)
            }
            DeleteTenant { name } => AuditEvent::new("tenant.delete", "").with_tenant(name),
            PutKey { key, .. } => key_event("key.create", key),
            RevokeKey { fingerprint } => match self.tenant_registry.keys.get(fingerprint) {
                Some(key) => key_event("key.revoke", key),
                None => AuditEvent::new("key.revoke", ""),
            },
            ChangeTemplates { tenant, service, changes } if changes.is_by_operator => {
                let put = changes
                    .put
                    .iter()
                    .map(|(text, template)| format!("{} {text}", template.state.name()));
                let removed = changes.removed.iter().map(|text| format!("deleted {text}"));
                let details = format!("{service}: {}", list(put.chain(removed)));
                AuditEvent::new("templates.change", details).with_tenant(tenant)
            }
            ChangeTemplates { .. } | SetRestrictions { .. } => return None,
        })
    }
}

fn key_event(action: &str, Key { name, role, .. }: &Key) -> AuditEvent {
    match role {
        Role::Operator { is_read_only: true } => {
            AuditEvent::new(action, format!("{name}: read-only operator"))
        }
        Role::Operator { is_read_only: false } => {
            AuditEvent::new(action, format!("{name}: operator"))
        }
        Role::Tenants { tenants, scopes } => {
            let scopes = list(scopes.iter().map(|scope| scope.word()));
            AuditEvent::new(action, format!("{name}: {scopes}")).with_tenant(list(tenants))
        }
    }
}

/// Describes the rule files that a change adds, alters or deletes, or returns `None` if there are
/// none. The key of a file is `file/TENANT/NAME`.
fn rules_event(files: &DocumentChanges, known: &Documents) -> Option<AuditEvent> {
    let mut tenants = BTreeSet::new();
    let mut changes = Vec::new();
    for (key, content) in files.iter().filter(|(key, new)| known.get(*key) != new.as_ref()) {
        let mut parts = key.splitn(3, '/').skip(1);
        tenants.extend(parts.next());
        let verb = if content.is_some() { "applied" } else { "deleted" };
        changes.push(format!("{verb} {}", parts.next().unwrap_or(key)));
    }
    if changes.is_empty() {
        return None;
    }
    Some(AuditEvent::new("rules.change", list(changes)).with_tenant(list(tenants)))
}

fn settings_event(from: Settings, to: Settings) -> AuditEvent {
    let pairs = from.by_name().into_iter().zip(to.by_name().into_values());
    let changes = pairs.filter(|((_, from), to)| from != to).map(|((name, from), to)| {
        format!("{name} from {} to {}", Duration::ms(from), Duration::ms(to))
    });
    AuditEvent::new("settings.change", list(changes))
}

fn list(items: impl IntoIterator<Item: ToString>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(", ")
}

/// Escapes the characters that could make a terminal show another text.
fn printable(text: &str) -> String {
    let mut escaped = String::new();
    for character in text.chars() {
        if character.is_ascii_graphic() {
            escaped.push(character);
        } else {
            escaped.extend(character.escape_debug());
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn details_have_no_invisible_characters() {
        let event = AuditEvent::new("series.delete", "{a\u{202e}\n=\"é b\"}");
        assert_eq!(event.details, r#"{a\u{202e}\n="é b"}"#);
    }
}
