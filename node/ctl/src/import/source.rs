//! Reads the raw samples of another server: by remote read if it has that, and otherwise by queries
//! such as `up[2h]`.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http::Method;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use tributary_http_client::{Request, Response};
use tributary_model::{Labels, METRIC_NAME, keep_first_values, rfc3339};
use tributary_prometheus::{SeriesPoints, remote_read};
use tributary_query::written_matchers;
use tributary_selection::MatchOp;
use tributary_time::{Millis, Timestamp};

use super::ImportArgs;
use crate::http_api::{MAX_RESPONSE_BYTES, Server};

const OPERATORS: [(MatchOp, &str); 4] = [
    (MatchOp::Equal, "="),
    (MatchOp::NotEqual, "!="),
    (MatchOp::Regex, "=~"),
    (MatchOp::NotRegex, "!~"),
];

pub(super) struct Source {
    server: Server,
    selector: Option<String>,
    matchers: Vec<remote_read::Matcher>,
    /// Whether the source supports remote read, or `None` until that was tried.
    has_remote_read: Option<bool>,
}

pub(super) enum Slice {
    Series(Vec<SeriesPoints>),
    /// The source has refused the read, for this reason. A shorter period may succeed.
    Refused(String),
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Envelope<T> {
    data: T,
    #[serde(default)]
    warnings: Vec<String>,
    /// True if the result is incomplete. A cluster of VictoriaMetrics sets it if some of its nodes
    /// did not respond.
    #[serde(default)]
    is_partial: bool,
}

#[derive(Deserialize)]
struct Matrix {
    result: Vec<RawSeries>,
}

#[derive(Deserialize)]
struct RawSeries {
    metric: Labels,
    #[serde(default)]
    values: Vec<(f64, String)>,
    histograms: Option<IgnoredAny>,
}

impl Source {
    pub(super) fn new(args: &ImportArgs) -> Result<Self> {
        let server = Server::source(&args.source, args.source_config.as_deref(), &args.core)?;
        let matchers = args
            .selector
            .as_deref()
            .map(written_matchers)
            .transpose()
            .context("--match")?
            .unwrap_or_default();
        let matchers = matchers.into_iter().map(|(name, op, value)| remote_read::Matcher {
            operator: OPERATORS.iter().take_while(|(known, _)| *known != op).count() as i32,
            name,
            value,
        });
        Ok(Source {
            server,
            selector: args.selector.clone(),
            matchers: matchers.collect(),
            has_remote_read: None,
        })
    }

    /// The names of the selected metrics, sorted.
    pub(super) async fn metric_names(&self, from: Timestamp, to: Timestamp) -> Result<Vec<String>> {
        let range =
            [("start", rfc3339::format(from)), ("end", rfc3339::format(to + Millis::SECOND))];
        let parameters: Vec<_> = range
            .into_iter()
            .chain(self.selector.clone().map(|selector| ("match[]", selector)))
            .collect();
        let response = self.get("/label/__name__/values", &parameters).await?;
        let mut names: Vec<String> = parse_data(&response)
            .context("cannot list the metrics of the source: check its URL and its credentials")?;
        names.sort();
        Ok(names)
    }

    /// The samples of a metric with `after < time <= until`.
    pub(super) async fn read(
        &mut self,
        metric: &str,
        after: Timestamp,
        until: Timestamp,
    ) -> Result<Slice> {
        let mut matchers = self.matchers.clone();
        matchers.insert(
            0,
            remote_read::Matcher { operator: 0, name: METRIC_NAME.into(), value: metric.into() },
        );
        if self.has_remote_read.is_none() {
            let is_supported = matches!(
                self.read_remotely(&matchers, after, after + Millis::ONE).await?,
                Slice::Series(_)
            );
            eprintln!(
                "{}",
                if is_supported {
                    "Reading by remote read."
                } else {
                    "The source has no remote read, so its samples are queried."
                }
            );
            self.has_remote_read = Some(is_supported);
        }
        let mut slice = match self.has_remote_read {
            Some(true) => self.read_remotely(&matchers, after, until).await?,
            _ => self.query(&matchers, after, until).await?,
        };
        if let Slice::Series(series) = &mut slice {
            for (_, points) in series {
                points.retain(|(time, _)| (after + Millis::ONE..=until).contains(time));
            }
        }
        Ok(slice)
    }

    async fn read_remotely(
        &self,
        matchers: &[remote_read::Matcher],
        after: Timestamp,
        until: Timestamp,
    ) -> Result<Slice> {
        let body = Bytes::from(remote_read::encode_request(matchers.to_vec(), after, until));
        let response = self
            .server
            .ask(|| Request {
                path: "/read",
                headers: &remote_read::HEADERS,
                body: vec![body.clone()],
                ..Request::default()
            })
            .await?;
        let series = successful_body(&response)
            .and_then(|body| remote_read::decode_response(body, MAX_RESPONSE_BYTES));
        Ok(series.map_or_else(Slice::Refused, Slice::Series))
    }

    async fn query(
        &self,
        matchers: &[remote_read::Matcher],
        after: Timestamp,
        until: Timestamp,
    ) -> Result<Slice> {
        let matchers = matchers.iter().map(|remote_read::Matcher { operator, name, value }| {
            let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
            let quoted = |text: &str| serde_json::Value::from(text).to_string();
            format!(
                "{}{}{}",
                if is_plain { name.clone() } else { quoted(name) },
                OPERATORS[*operator as usize].1,
                quoted(value)
            )
        });
        // Servers differ in whether a range includes its ends, so it is a little wider.
        let end = until.as_secs() + 1;
        let length = (until - after).as_secs() + 3;
        let parameters = [
            ("query", format!("{{{}}}[{length}s]", matchers.collect::<Vec<_>>().join(","))),
            ("time", end.to_string()),
        ];
        let response = self.get("/query", &parameters).await?;
        match parse_data::<Matrix>(&response) {
            Ok(matrix) => {
                let series = matrix.result.into_iter().map(parse_series);
                series.collect::<Result<_>>().map(Slice::Series)
            }
            Err(error) => Ok(Slice::Refused(format!("{error:#}"))),
        }
    }

    async fn get(&self, path: &str, query: &[(&str, String)]) -> Result<Response> {
        self.server.ask(|| Request { method: Method::GET, path, query, ..Request::default() }).await
    }
}

fn successful_body(response: &Response) -> Result<&[u8], String> {
    if response.is_truncated {
        Err(format!("the answer has more than {MAX_RESPONSE_BYTES} bytes"))
    } else if response.status.is_success() {
        Ok(&response.body)
    } else {
        Err(response.problem())
    }
}

fn parse_data<T: DeserializeOwned>(response: &Response) -> Result<T> {
    let body = successful_body(response).map_err(anyhow::Error::msg)?;
    let Envelope { data, warnings, is_partial } =
        serde_json::from_slice(body).context("the answer is not one of Prometheus's API")?;
    ensure!(
        warnings.is_empty() && !is_partial,
        "the answer may be incomplete: {}",
        warnings.join("; ")
    );
    Ok(data)
}

fn parse_series(RawSeries { metric, values, histograms }: RawSeries) -> Result<SeriesPoints> {
    ensure!(
        histograms.is_none(),
        "{metric} has native histograms, which only remote read returns exactly: leave it out with --match, and delete the progress file"
    );
    let mut points = Vec::new();
    for (seconds, value) in values {
        let time = Timestamp::from_ms((seconds * 1000.0).round() as i64);
        points.push((time, value.parse::<f64>()?.into()));
    }
    keep_first_values(&mut points);
    Ok((metric, points))
}
