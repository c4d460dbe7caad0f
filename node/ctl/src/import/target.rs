//! Writes imported samples to a core, by remote write.

use anyhow::{Result, bail};
use reqwest::{Method, StatusCode};
use tributary_client::read_secret;
use tributary_identity::CA_FILE;
use tributary_model::Point;
use tributary_prometheus::{
    IMPORT_HEADER, SeriesPoints, Version, divide_into_requests, encode_write_request,
};

use super::ImportArgs;
use super::server::Server;
use crate::client::KEY_VARIABLE;

const REQUEST_SAMPLES: usize = 40_000;
/// The most samples of one series in a message, so that it stays within the core's limit on its
/// size.
const MESSAGE_FLOATS: usize = 10_000;
const MESSAGE_HISTOGRAMS: usize = 100;

pub(super) struct Target {
    server: Server,
    skips_rejected: bool,
}

impl Target {
    pub(super) fn new(args: &ImportArgs) -> Result<Self> {
        let key = read_secret(args.key_file.as_deref(), KEY_VARIABLE)?
            .map(|key| ("authorization", format!("Bearer {key}")));
        let tenant = args.tenant.clone().map(|tenant| ("x-scope-orgid", tenant));
        let fixed = Version::One
            .headers()
            .into_iter()
            .chain([(IMPORT_HEADER, "1")])
            .map(|(name, value)| (name, value.into()));
        let headers =
            fixed.chain(key).chain(tenant).map(|(name, value)| (name.into(), value)).collect();
        let ca = args.ca.clone().or(Some(args.data.join(CA_FILE)).filter(|file| file.exists()));
        let server = Server::new(
            &args.url,
            ca.map(|file| file.display().to_string()).unwrap_or_default(),
            headers,
        )?;
        Ok(Target { server, skips_rejected: args.skip_rejected })
    }

    /// Returns the number of samples that were rejected.
    pub(super) async fn write(&self, series: Vec<SeriesPoints>) -> Result<u64> {
        let at_once = |points: &[Point]| {
            if points.iter().any(|(_, value)| value.is_histogram()) {
                MESSAGE_HISTOGRAMS
            } else {
                MESSAGE_FLOATS
            }
        };
        let parts = |(labels, points): SeriesPoints| {
            Vec::from_iter(
                points.chunks(at_once(&points)).map(|part| (labels.clone(), part.to_vec())),
            )
        };
        let series = Vec::from_iter(series.into_iter().flat_map(parts));
        let mut rejected = 0;
        for request in divide_into_requests(&series, REQUEST_SAMPLES) {
            let body = encode_write_request(request, Version::One);
            let answer =
                self.server.ask(Method::POST, "write", |post| post.body(body.clone())).await?;
            let written = |kind| {
                answer
                    .headers
                    .get(format!("x-prometheus-remote-write-{kind}-written"))?
                    .to_str()
                    .ok()?
                    .parse::<u64>()
                    .ok()
            };
            match (answer.status, written("samples").zip(written("histograms"))) {
                (StatusCode::NO_CONTENT, Some(_)) => {}
                (StatusCode::BAD_REQUEST, Some((floats, histograms))) if self.skips_rejected => {
                    eprintln!("Warning: {}", answer.problem());
                    rejected += request
                        .iter()
                        .map(|(_, points)| points.len() as u64)
                        .sum::<u64>()
                        .saturating_sub(floats + histograms);
                }
                (StatusCode::BAD_REQUEST, Some(_)) => bail!(
                    "{}. Change the tenant's limits or retention, or add --skip-rejected",
                    answer.problem()
                ),
                _ => bail!("{}. Check --url, --tenant and the API key", answer.problem()),
            }
        }
        Ok(rejected)
    }
}
