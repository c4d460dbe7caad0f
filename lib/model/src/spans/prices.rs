//! A tenant's prices of language models.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tributary_time::Timestamp;

use crate::spans::model_calls::TokenKind;
use crate::text::rfc3339;

/// The section `metrics.prices` of a tenant's file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PriceList(pub Arc<[ModelPrice]>);

/// The prices of one model from a day on, in dollars for a million tokens.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ModelPrice {
    /// The model's name, which may begin with its provider and a slash.
    pub model: String,
    /// The first day of these prices, such as 2027-01-31. Without it, they apply from the
    /// beginning.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<Date>,
    /// The dollars for a million input tokens.
    pub input: f64,
    /// The price of input that is read from the cache. By default it is that of other input.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cache_read: Option<f64>,
    /// The price of input that is written to the cache. By default it is that of other input.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cache_write: Option<f64>,
    /// The dollars for a million output tokens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output: Option<f64>,
}

/// Equality is total, since the check of a tenant's file refuses NaN.
impl Eq for ModelPrice {}

/// The entries of a price list that apply to one model, the oldest first.
#[derive(Clone, Debug, Default)]
pub struct Prices<'a>(Vec<&'a ModelPrice>);

/// The start of a day in UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(description = "A day in UTC."))]
#[serde(try_from = "String", into = "String")]
pub struct Date(#[cfg_attr(feature = "schema", schemars(with = "i64"))] pub Timestamp);

impl PriceList {
    /// The maximum number of a tenant's prices. Every edge gets them with the tenant registry.
    pub const MAX_ENTRIES: usize = 1000;
    /// The maximum number of different dates in a price list. A query reads the tokens once more
    /// for each date in its range.
    pub const MAX_DATES: usize = 100;

    /// Finds the prices of calls with these labels. The model that answered comes before the one
    /// that was requested, an entry of the provider before others, and a name as it is before one
    /// without its date or its prefix. If the entries of the best name begin at a date, the next
    /// name has the prices before it.
    pub fn for_model(&self, provider: &str, requested: &str, answered: &str) -> Prices<'_> {
        let provider = provider.split('.').next().unwrap_or_default();
        let forms = |name| {
            let without_prefix = str::rsplit(name, '/').next().unwrap_or(name);
            [name, without_date(name), without_prefix, without_date(without_prefix)]
        };
        let mut found = Vec::<&ModelPrice>::new();
        for names in [answered, requested].map(forms) {
            let with_provider = names.map(|name| format!("{provider}/{name}"));
            for model in with_provider.iter().map(String::as_str).chain(names) {
                let known_from = found.first().map(|entry| entry.from);
                let is_earlier = |entry: &ModelPrice| known_from.is_none_or(|at| entry.from < at);
                found.extend(
                    self.0.iter().filter(|entry| entry.model == model && is_earlier(entry)),
                );
                found.sort_by_key(|entry| entry.from);
            }
        }
        if found.is_empty() {
            // Libraries and price files have different names for providers, such as `x_ai` and
            // `xai`.
            let names = [answered, requested].map(forms);
            let is_named = |entry: &&ModelPrice| {
                entry
                    .model
                    .split_once('/')
                    .is_some_and(|(_, name)| names.as_flattened().contains(&name))
            };
            found.extend(self.0.iter().filter(is_named));
            found.sort_by_key(|entry| entry.from);
            if found.iter().any(|entry| entry.model != found[0].model) {
                found.clear();
            }
        }
        Prices(found)
    }
}

impl ModelPrice {
    /// The name without a date at its end, as in `gpt-5-2025-08-07` or `claude-sonnet-4-5-20250929`.
    pub fn undated_model(&self) -> &str {
        without_date(&self.model)
    }

    /// The dollars for a million tokens. Reasoning tokens are paid as a part of the output.
    pub fn for_kind(&self, kind: TokenKind) -> Option<f64> {
        match kind {
            TokenKind::Input => Some(self.input),
            TokenKind::CacheRead => self.cache_read.or(Some(self.input)),
            TokenKind::CacheWrite => self.cache_write.or(Some(self.input)),
            TokenKind::Output | TokenKind::Reasoning => self.output,
        }
    }
}

impl Prices<'_> {
    /// The dollars for a million tokens of the calls that end at this time.
    pub fn at(&self, kind: TokenKind, time: Timestamp) -> Option<f64> {
        self.0.iter().rfind(|entry| entry.from <= Some(Date(time)))?.for_kind(kind)
    }

    /// The times at which the prices change.
    pub fn changes(&self) -> impl Iterator<Item = Timestamp> {
        self.0.iter().filter_map(|entry| Some(entry.from?.0))
    }
}

fn without_date(name: &str) -> &str {
    let strip_pattern = |pattern: &str| {
        let (rest, end) = name.split_at_checked(name.len().checked_sub(pattern.len())?)?;
        let fits = |(wanted, found): (u8, u8)| match wanted {
            b'n' => found.is_ascii_digit(),
            _ => found == wanted,
        };
        pattern.bytes().zip(end.bytes()).all(fits).then_some(rest)
    };
    ["-20nn-nn-nn", "-20nnnnnn", "@20nnnnnn"].into_iter().find_map(strip_pattern).unwrap_or(name)
}

impl FromStr for Date {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        rfc3339::parse(&format!("{text}T00:00:00Z"))
            .map(Date)
            .ok_or("give a date such as 2027-01-31")
    }
}

impl fmt::Display for Date {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(rfc3339::format(self.0).split('T').next().unwrap_or_default())
    }
}

impl TryFrom<String> for Date {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<Date> for String {
    fn from(date: Date) -> String {
        date.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(entries: &[(&str, Option<i64>, f64)]) -> PriceList {
        PriceList(
            entries
                .iter()
                .map(|&(model, from, input)| ModelPrice {
                    model: model.into(),
                    from: from.map(Timestamp::from_ms).map(Date),
                    input,
                    ..ModelPrice::default()
                })
                .collect(),
        )
    }

    #[test]
    fn the_most_specific_name_has_the_price() {
        let list = list(&[
            ("gpt-4o", None, 1.0),
            ("gpt-4o-2024-05-13", None, 2.0),
            ("azure/gpt-4o", None, 3.0),
            ("claude-sonnet-4-5", None, 4.0),
            ("xai/grok", None, 5.0),
            ("one/llama", None, 6.0),
            ("other/llama", None, 7.0),
        ]);
        for (provider, requested, answered, expected) in [
            ("openai", "gpt-4o", "gpt-4o-2024-08-06", Some(1.0)),
            ("openai", "gpt-4o", "gpt-4o-2024-05-13", Some(2.0)),
            ("azure.ai.openai", "my-deployment", "gpt-4o-2024-05-13", Some(3.0)),
            ("", "anthropic/claude-sonnet-4-5-20250929", "", Some(4.0)),
            ("openai", "gpt-4o-mini", "gpt-4o-mini-2024-07-18", None),
            ("x_ai", "grok", "", Some(5.0)),
            ("third", "llama", "", None),
            ("", "", "", None),
        ] {
            let found = list
                .for_model(provider, requested, answered)
                .at(TokenKind::Input, Timestamp::EPOCH);
            assert_eq!(found, expected, "{requested} {answered}");
        }
    }

    #[test]
    fn a_price_applies_from_its_date_to_the_next() {
        let list = list(&[("m", Some(20), 2.0), ("m", Some(10), 1.0), ("p/m", Some(15), 3.0)]);
        let at_times = |provider| {
            let prices = list.for_model(provider, "m", "");
            [9, 10, 19, 20].map(|ms| prices.at(TokenKind::CacheRead, Timestamp::from_ms(ms)))
        };
        assert_eq!(at_times(""), [None, Some(1.0), Some(1.0), Some(2.0)]);
        assert_eq!(at_times("p"), [None, Some(1.0), Some(3.0), Some(3.0)]);
        assert_eq!(list.for_model("", "m", "").at(TokenKind::Output, Timestamp::from_ms(20)), None);
    }

    #[test]
    fn dates_are_days() {
        assert_eq!("2027-01-31".parse::<Date>().unwrap().to_string(), "2027-01-31");
        assert!("2027-02-30".parse::<Date>().is_err());
    }
}
