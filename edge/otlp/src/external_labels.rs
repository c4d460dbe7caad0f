//! Adds the edge's external labels to a series of OTLP metrics or of remote write.
//!
//! The external label wins. A different value that the series has under that name is kept as
//! `exported_NAME`. An equal value is not, since senders often have their site's labels already. So
//! `up` and `up{region="eu"}` become the same series at an edge in the region `eu`.

use thiserror::Error;
use tributary_model::Labels;

const PREFIX: &str = "exported_";
/// The most times that a label is renamed, because its new name is taken too.
const MAX_RENAMES: usize = 8;

/// The external labels, prepared so that adding them allocates no names.
#[derive(Default)]
pub struct ExternalLabels {
    /// The value of each external label, and its name with the prefix `exported_` repeated
    /// [`MAX_RENAMES`] times. Every name that a conflict can need is a suffix of that string.
    labels: Vec<(String, String)>,
}

/// All names to which a label of a series could be renamed are taken.
#[derive(Clone, Copy, Debug, Error)]
#[error("the series has too many labels with the prefix exported_ to get an external label")]
pub struct TooManyRenames;

impl ExternalLabels {
    pub fn new(labels: &Labels) -> Self {
        ExternalLabels {
            labels: labels
                .iter()
                .map(|(name, value)| (PREFIX.repeat(MAX_RENAMES) + name, value.to_owned()))
                .collect(),
        }
    }

    /// Adds the external labels to a series' labels, and renames conflicting ones to
    /// `exported_NAME`. Sorted labels stay sorted.
    pub fn add_to<'b>(
        &'b self,
        labels: &mut Vec<(&'b str, &'b str)>,
    ) -> Result<(), TooManyRenames> {
        for (longest_name, external) in &self.labels {
            let mut names =
                (0..=MAX_RENAMES).rev().map(|skip| &longest_name[skip * PREFIX.len()..]);
            let mut value: &'b str = external;
            let mut is_external = true;
            while !value.is_empty() {
                let name = names.next().ok_or(TooManyRenames)?;
                let own = replace(labels, name, value);
                value = if is_external && own == value { "" } else { own };
                is_external = false;
            }
        }
        Ok(())
    }
}

/// Sets a label, and returns its former value, which is empty if it had none.
fn replace<'a>(labels: &mut Vec<(&'a str, &'a str)>, name: &'a str, value: &'a str) -> &'a str {
    if let Some((_, own)) = labels.iter_mut().rfind(|(other, _)| *other == name) {
        return std::mem::replace(own, value);
    }
    let place = labels.partition_point(|(other, _)| *other < name);
    labels.insert(place, (name, value));
    ""
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_region(own: &[(&str, &str)]) -> Option<String> {
        let region = Labels::from_pairs([("region", "eu")]);
        let external = ExternalLabels::new(&region);
        let mut labels = own.to_vec();
        external.add_to(&mut labels).ok()?;
        Some(
            labels
                .iter()
                .map(|(name, value)| format!("{name}={value}"))
                .collect::<Vec<_>>()
                .join(" "),
        )
    }

    #[test]
    fn the_external_label_wins_and_only_another_value_is_exported() {
        assert_eq!(with_region(&[("a", "1"), ("z", "2")]).unwrap(), "a=1 region=eu z=2");
        assert_eq!(with_region(&[("region", "")]).unwrap(), "region=eu");
        assert_eq!(with_region(&[("region", "eu")]).unwrap(), "region=eu");
        assert_eq!(with_region(&[("region", "us")]).unwrap(), "exported_region=us region=eu");
        assert_eq!(
            with_region(&[("exported_region", "us"), ("region", "us")]).unwrap(),
            "exported_exported_region=us exported_region=us region=eu"
        );
    }

    #[test]
    fn a_series_that_has_all_names_is_rejected() {
        let names: Vec<_> =
            (0..=MAX_RENAMES).map(|times| PREFIX.repeat(times) + "region").collect();
        let own: Vec<_> = names.iter().map(|name| (name.as_str(), "us")).collect();
        assert!(with_region(&own[..MAX_RENAMES]).is_some());
        assert_eq!(with_region(&own), None);
    }
}
