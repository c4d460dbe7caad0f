//! A node's certificate: it is read again while the node runs, and the node warns before it expires.

use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use tributary_link::quinn::Endpoint;
use tributary_link::{CongestionControl, Identity, IdentityError};
use tributary_proto::{Clock, Metric, MetricValue};

use crate::clock::SystemClock;
use crate::config;
use crate::health::ComponentHealth;
use crate::process::Process;

pub(crate) const AUTHORITY: &str = "authority.pem";
pub(crate) const NODE: &str = "node.pem";
pub(crate) const NODE_KEY: &str = "node.key";

const READ_EVERY: Duration = Duration::from_secs(10);
const WARN_EVERY: Duration = Duration::from_secs(3600);
const DAY_S: i64 = 86_400;
const WARN_BEFORE_S: i64 = 30 * DAY_S;

/// Reads the folder that `link.certificates` names.
pub(crate) fn identity(link: &config::Link) -> Result<Identity, IdentityError> {
    Ok(read(Path::new(&link.certificates))?.with_congestion_control(
        match link.congestion_control {
            config::CongestionControl::Bbr => CongestionControl::Bbr,
            config::CongestionControl::Cubic => CongestionControl::Cubic,
        },
    ))
}

impl Process {
    /// Reports when the certificate expires, and takes up a renewed one. `server` is the endpoint of a core.
    pub(crate) fn watch_certificate(&mut self, identity: Identity, server: Option<Endpoint>) {
        let watched = identity.clone();
        self.registry.add(&[], move || {
            vec![Metric {
                name: "tributary_link_certificate_remaining_seconds",
                help: "Time until the node's certificate or that of its authority expires.",
                labels: Vec::new(),
                value: MetricValue::Gauge(remaining_s(&watched) as f64),
            }]
        });
        let watched = identity.clone();
        self.health.watch("certificate", move || {
            expiry_warning(&watched).map_or(ComponentHealth::Ok, ComponentHealth::degraded)
        });
        let folder = PathBuf::from(&self.options.config.link.certificates);
        self.input_stage
            .spawn_endless("the renewal of the certificate", renew(folder, identity, server));
    }
}

async fn renew(folder: PathBuf, identity: Identity, server: Option<Endpoint>) {
    let mut warn_next = Instant::now();
    loop {
        let expires_s = identity.expires_s();
        let renewed = read(&folder).and_then(|new| identity.renew(&new));
        if let Some(server) = &server {
            server.set_server_config(Some(identity.server_config()));
        }
        if identity.expires_s() != expires_s {
            info!(days = remaining_s(&identity) / DAY_S, "the node uses its new certificate");
        }
        let problem =
            renewed.err().map(|error| format!("the node keeps its earlier certificate: {error}"));
        if let Some(problem) = problem.or_else(|| expiry_warning(&identity))
            && Instant::now() >= warn_next
        {
            warn_next = Instant::now() + WARN_EVERY;
            warn!("{problem}");
        }
        sleep(READ_EVERY).await;
    }
}

fn read(folder: &Path) -> Result<Identity, IdentityError> {
    Identity::read(&folder.join(AUTHORITY), &folder.join(NODE), &folder.join(NODE_KEY))
}

fn remaining_s(identity: &Identity) -> i64 {
    identity.expires_s() - SystemClock.now_ms() / 1000
}

fn expiry_warning(identity: &Identity) -> Option<String> {
    let when = match remaining_s(identity) {
        WARN_BEFORE_S.. => return None,
        ..=0 => "has expired".to_owned(),
        seconds => format!("expires within {} d", seconds / DAY_S + 1),
    };
    Some(format!(
        "the node's certificate or that of its authority {when}, and no new connection works without: renew it with \
         'tributary ctl ca issue {} --replace'. The node needs no restart",
        identity.name()
    ))
}
