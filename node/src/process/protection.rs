//! Decides which ports require TLS and API keys. That depends on where the node listens, and never
//! on where a request comes from: a proxy on the same machine would otherwise open everything.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use tokio::time::sleep;
use tracing::{info, warn};
use tributary_access::KeyPolicy;
use tributary_config::{Listen, RequireApiKeys, Tls};
use tributary_tcp::TlsPolicy;
use tributary_tls::{ClientCertificates, ServerCertificates};

const READ_FILES_EVERY: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Default)]
pub(crate) struct Protection {
    pub(crate) keys: KeyPolicy,
    pub(crate) tls: TlsPolicy,
}

impl Protection {
    /// Whether a node needs a certificate or an operator key.
    pub(crate) fn is_needed(listen: &Listen, is_exposed: bool) -> bool {
        is_exposed
            || listen.require_api_keys == RequireApiKeys::Always
            || !listen.tls.cert_file.is_empty()
    }

    /// Decides whether the ports for clients require TLS and API keys. `is_exposed` says whether
    /// other machines can reach them.
    pub(crate) fn for_clients(
        listen: &Listen,
        is_exposed: bool,
        certificates: Arc<ServerCertificates>,
    ) -> Self {
        let has_tls = (is_exposed && !listen.tls.insecure) || !listen.tls.cert_file.is_empty();
        Protection {
            keys: if listen.require_api_keys == RequireApiKeys::Never {
                KeyPolicy::Ignored
            } else {
                keys(listen, is_exposed)
            },
            tls: if has_tls { TlsPolicy::Required(certificates, None) } else { TlsPolicy::Off },
        }
    }

    /// The protection of the admin port. It never trusts a proxy to check API keys, since new nodes
    /// have to reach it directly. It always offers TLS, which new nodes speak.
    pub(crate) fn for_admin_port(
        listen: &Listen,
        is_exposed: bool,
        certificates: Arc<ServerCertificates>,
    ) -> Self {
        let tls = if is_exposed {
            TlsPolicy::Required(certificates, None)
        } else {
            TlsPolicy::Optional(certificates)
        };
        Protection { keys: keys(listen, is_exposed), tls }
    }

    /// Makes the ports also accept the client certificates that `listen.client_certificates`
    /// describes.
    pub(crate) fn with_client_certificates(mut self, listen: &Listen) -> Result<Self> {
        let file = &listen.client_certificates.ca_file;
        if file.is_empty() {
            return Ok(self);
        }
        let (KeyPolicy::Required, TlsPolicy::Required(_, clients)) = (self.keys, &mut self.tls)
        else {
            bail!(
                "listen.client_certificates needs ports that require TLS and API keys: add --listen 0.0.0.0, and set neither listen.tls.insecure nor listen.require_api_keys: never"
            );
        };
        let problem = || format!("cannot use {file}, which listen.client_certificates names");
        let cas = std::fs::read_to_string(file).with_context(problem)?;
        let accepted = ClientCertificates::new(&cas, listen.client_certificates.tenants_by_name());
        *clients = Some(Arc::new(accepted.with_context(problem)?));
        Ok(self)
    }

    pub(crate) fn has_tls(&self) -> bool {
        matches!(self.tls, TlsPolicy::Required(..))
    }
}

fn keys(listen: &Listen, is_exposed: bool) -> KeyPolicy {
    if is_exposed || listen.require_api_keys == RequireApiKeys::Always {
        KeyPolicy::Required
    } else {
        KeyPolicy::Optional
    }
}

pub(super) fn remind_of_open_ports(listen: &Listen) {
    if listen.tls.insecure {
        warn!(
            "listen.tls.insecure is set: API keys and data cross the network in plain text, unless a proxy terminates TLS on this machine"
        );
    }
    if listen.require_api_keys == RequireApiKeys::Never {
        warn!(
            "listen.require_api_keys is never: every client that reaches a port can read, write and delete the data of all tenants"
        );
    }
}

/// Reads the operator's certificate, and returns the task that reads it again when it changes.
pub(super) fn follow_files(
    files: Tls,
    certificates: Arc<ServerCertificates>,
) -> Result<impl Future<Output = ()>> {
    let read = move || -> Result<[String; 2]> {
        let text = |path| {
            std::fs::read_to_string(path)
                .with_context(|| format!("cannot read {path}, which listen.tls names"))
        };
        Ok([text(&files.cert_file)?, text(&files.key_file)?])
    };
    let set = move |[chain, key]: &[String; 2]| {
        certificates
            .set_file_certificate(chain, key)
            .context("the files of listen.tls are not valid")
    };
    let mut in_use = read()?;
    set(&in_use)?;
    Ok(async move {
        let mut logged = String::new();
        loop {
            sleep(READ_FILES_EVERY).await;
            match read().and_then(|new| set(&new).map(|()| new)) {
                Ok(new) if new != in_use => {
                    in_use = new;
                    logged.clear();
                    info!("the node uses the new certificate of listen.tls");
                }
                Err(error) if format!("{error:#}") != logged => {
                    logged = format!("{error:#}");
                    warn!("the node keeps its earlier certificate: {logged}");
                }
                Ok(_) | Err(_) => {}
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use tributary_config::Config;

    use super::*;
    use crate::process::ports::Ports;

    #[test]
    fn one_port_beyond_loopback_protects_all_and_each_field_switches_off_only_its_own() {
        use KeyPolicy::{Ignored, Optional, Required};
        for (section, for_clients, for_admin) in [
            ("{}", (Optional, false), (Optional, false)),
            ("{ health: '0.0.0.0:13133' }", (Optional, false), (Optional, false)),
            ("{ require_api_keys: always }", (Required, false), (Required, false)),
            ("{ self_metrics: '10.0.0.1:8888' }", (Required, true), (Required, true)),
            ("{ address: '::', tls: { insecure: true } }", (Required, false), (Required, true)),
            ("{ address: 0.0.0.0, require_api_keys: never }", (Ignored, true), (Required, true)),
        ] {
            let listen =
                Config::parse("test".as_ref(), &format!("listen: {section}")).unwrap().listen;
            let is_exposed = Ports::new(&listen, 0).unwrap().is_exposed();
            let found = [Protection::for_clients, Protection::for_admin_port]
                .map(|protect| protect(&listen, is_exposed, Arc::default()))
                .map(|protection| (protection.keys, protection.has_tls()));
            assert_eq!(found, [for_clients, for_admin], "{section}");
        }
    }
}
