//! The steps by which the CA is replaced (decision 0095). The cluster metadata has only the hashes
//! of the CA certificates.

use std::sync::Arc;

use tributary_access::Fingerprint;
use tributary_tls::pki::TrustedCas;

use crate::cluster_metadata::ClusterMetadata;
use crate::rejection::Rejection;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CaChange {
    /// Begins a rotation, unless another change came first.
    RotateCa { from: Option<TrustedCas>, to: TrustedCas },
    /// Records that the node with the public key `key` has saved the CA `ca`, and has certificates
    /// from it.
    ConfirmCa { key: String, ca: Fingerprint },
    /// Ends the trust in the previous CA. It is rejected while a node or the backup still needs
    /// that CA. With `force`, only the cores and the backup count.
    WithdrawCa { previous: Fingerprint, force: bool },
}

impl ClusterMetadata {
    /// The names of the nodes that still need the previous CA, and `backup` if a restore would.
    /// With `only_members`, the only nodes that count are the cores that are not lost.
    pub fn needing_previous_ca(&self, only_members: bool) -> Vec<String> {
        let Some(TrustedCas { current, previous: Some(_) }) = self.membership.trusted_cas else {
            return Vec::new();
        };
        let nodes = self.registrations.nodes.iter().filter(|(_, node)| node.ca != Some(current));
        let is_member = |key: &str| {
            self.membership
                .cores
                .iter()
                .any(|(id, core)| core.key == key && !self.membership.is_lost(*id))
        };
        let nodes = nodes.filter(|(_, node)| !only_members || is_member(&node.key));
        let has_backup = self.membership.staying().any(|(_, core)| !core.backup_url.is_empty());
        let mut names: Vec<_> = nodes.map(|(name, _)| name.to_string()).collect();
        if has_backup && self.backup.ca != Some(current) {
            names.push("backup".into());
        }
        names
    }

    /// Undoes a rotation whose private key a backup lacks, and returns whether there was one. The
    /// core that uploads the metadata may not have fetched the new CA yet.
    pub fn return_to_ca(&mut self, saved: TrustedCas) -> bool {
        let trusted = &mut self.membership.trusted_cas;
        let is_lost = |cas: &TrustedCas| cas.current != saved.current && cas.overlaps(saved);
        let Some(lost) = trusted.filter(is_lost) else { return false };
        let previous = saved.previous.filter(|ca| lost.contains(*ca));
        *trusted = Some(TrustedCas { previous, ..saved });
        true
    }

    pub(crate) fn change_ca(&mut self, change: CaChange) -> Result<(), Rejection> {
        let trusted = self.membership.trusted_cas;
        match change {
            CaChange::RotateCa { to, .. } if trusted == Some(to) => {}
            CaChange::RotateCa { from, .. } if trusted != from => {
                return Err(Rejection::CaRotating);
            }
            CaChange::RotateCa { to, .. } => {
                self.membership.trusted_cas = Some(to);
                for node in Arc::make_mut(&mut self.registrations).nodes.values_mut() {
                    node.ca = None;
                }
            }
            CaChange::ConfirmCa { key, ca } if trusted.is_some_and(|cas| cas.current == ca) => {
                for node in Arc::make_mut(&mut self.registrations).nodes.values_mut() {
                    if node.key == key {
                        node.ca = Some(ca);
                    }
                }
            }
            CaChange::WithdrawCa { previous, force }
                if trusted.is_some_and(|cas| cas.previous == Some(previous)) =>
            {
                let nodes = self.needing_previous_ca(force);
                if !nodes.is_empty() {
                    return Err(Rejection::CaNeeded { nodes });
                }
                self.membership.trusted_cas = trusted.map(|cas| cas.current.into());
            }
            CaChange::ConfirmCa { .. } | CaChange::WithdrawCa { .. } => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_returns_to_the_saved_ca_but_never_to_a_withdrawn_one() {
        let cas = |names: &str| {
            let mut hashes = names.split(',').map(Fingerprint::digest);
            TrustedCas { current: hashes.next().unwrap(), previous: hashes.next() }
        };
        for (trusted, saved, expected) in [
            ("b,a", "a", "a"),
            ("c,b", "b,a", "b"),
            ("c,a", "b,a", "b,a"),
            ("b", "b,a", "b"),
            ("c", "a", "c"),
        ] {
            let mut metadata = ClusterMetadata::default();
            metadata.membership.trusted_cas = Some(cas(trusted));
            assert_eq!(metadata.return_to_ca(cas(saved)), trusted != expected);
            assert_eq!(metadata.membership.trusted_cas, Some(cas(expected)));
        }
    }
}
