//! Label sets: sorted by name, with unique names and without empty values.
//!
//! As in Prometheus, an empty value means that the label is absent, so it is never stored.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use ts_rs::TS;

use crate::codec::{DecodeError, Reader, Writer};

/// The label that carries a series' metric name.
pub const METRIC_NAME: &str = "__name__";

/// A label set in a single allocation, since a query may hold millions of them.
#[derive(Clone, Default, PartialEq, Eq, Hash, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(with = "BTreeMap<String, String>"))]
#[ts(type = "Record<string, string>")]
pub struct Labels {
    /// Names and values in turn, each after its length.
    text: String,
    len: usize,
}

/// The bit in a character of an encoded length that says that another character follows. A length
/// is written in ASCII characters of six bits each, the lowest first.
const HAS_MORE: usize = 64;

impl Labels {
    /// Builds a label set. If a name occurs several times, the last value is kept; empty values are
    /// dropped.
    pub fn from_pairs<N: AsRef<str>, V: AsRef<str>>(
        pairs: impl IntoIterator<Item = (N, V)>,
    ) -> Self {
        let mut labels = Labels::default();
        let mut last = 0;
        for (name, value) in pairs {
            let name = name.as_ref();
            let value = value.as_ref();
            // Mostly the names are sorted.
            if labels.is_empty() || take_text(&mut &labels.text[last..]) < name {
                if !value.is_empty() {
                    last = labels.text.len();
                    labels.push(name, value);
                }
            } else {
                labels.set(name, value);
                last = labels.places().last().map_or(0, |(place, _)| place.start);
            }
        }
        labels
    }

    pub fn set(&mut self, name: impl AsRef<str>, value: impl AsRef<str>) {
        let name = name.as_ref();
        let value = value.as_ref();
        let next = self.places().find(|(_, other)| *other >= name);
        let replaced = match next {
            Some((place, other)) if other == name => place,
            Some((place, _)) => place.start..place.start,
            None => self.text.len()..self.text.len(),
        };
        let mut new = Labels::default();
        if !value.is_empty() {
            new.push(name, value);
        }
        self.len = self.len + new.len - usize::from(!replaced.is_empty());
        self.text.replace_range(replaced, &new.text);
    }

    pub fn remove(&mut self, name: &str) -> Option<String> {
        let value = self.get(name)?.to_owned();
        self.set(name, "");
        Some(value)
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.iter().find(|(other, _)| *other == name).map(|(_, value)| value)
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, &str)> + Clone {
        let mut rest = self.text.as_str();
        (0..self.len).map(move |_| (take_text(&mut rest), take_text(&mut rest)))
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn len(&self) -> usize {
        self.len
    }

    /// The memory that the names and values take, in bytes.
    pub fn bytes(&self) -> usize {
        self.text.len()
    }

    /// Keeps the labels whose names pass `keep`.
    pub fn retain(&mut self, mut keep: impl FnMut(&str) -> bool) {
        let mut kept = Labels::default();
        for (name, value) in self.iter() {
            if keep(name) {
                kept.push(name, value);
            }
        }
        *self = kept;
    }

    pub fn encode(&self, w: &mut Writer) {
        Labels::encode_pairs(self.iter(), w);
    }

    /// Encodes pairs as a label set. They must be sorted, with unique names and without empty
    /// values.
    pub(crate) fn encode_pairs<'a>(
        pairs: impl ExactSizeIterator<Item = (&'a str, &'a str)>,
        w: &mut Writer,
    ) {
        w.varint_u64(pairs.len() as u64);
        for (name, value) in pairs {
            w.str(name);
            w.str(value);
        }
    }

    pub fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut labels = Labels::default();
        labels.decode_over(r)?;
        Ok(labels)
    }

    /// Replaces this set by a decoded one, in the same memory.
    pub fn decode_over(&mut self, r: &mut Reader<'_>) -> Result<(), DecodeError> {
        self.text.clear();
        self.len = 0;
        Labels::read(r, |name, value| self.push(name, value))
    }

    /// Passes each label to `take`, with the checks of `decode` but without allocating.
    pub fn read<'a>(
        r: &mut Reader<'a>,
        mut take: impl FnMut(&'a str, &'a str),
    ) -> Result<(), DecodeError> {
        let mut last = None;
        for _ in 0..r.varint()? {
            let name = r.str()?;
            let value = r.str()?;
            if last.is_some_and(|last| last >= name) || value.is_empty() {
                return Err(DecodeError::Bad("labels: unsorted, twice or empty"));
            }
            last = Some(name);
            take(name, value);
        }
        Ok(())
    }

    /// Adds a label whose name is greater than all others.
    fn push(&mut self, name: &str, value: &str) {
        self.text.reserve(2 + name.len() + value.len());
        for text in [name, value] {
            let mut length = text.len();
            while length >= HAS_MORE {
                self.text.push(char::from((length % HAS_MORE + HAS_MORE) as u8));
                length /= HAS_MORE;
            }
            self.text.push(char::from(length as u8));
            self.text.push_str(text);
        }
        self.len += 1;
    }

    /// The part of `text` that each label takes, with its name.
    fn places(&self) -> impl Iterator<Item = (Range<usize>, &str)> {
        let mut rest = self.text.as_str();
        (0..self.len).map(move |_| {
            let start = self.text.len() - rest.len();
            let name = take_text(&mut rest);
            let _value = take_text(&mut rest);
            (start..self.text.len() - rest.len(), name)
        })
    }
}

/// Takes the next name or value.
#[inline]
fn take_text<'a>(rest: &mut &'a str) -> &'a str {
    let mut length = 0;
    let mut digits = 0;
    let mut weight = 1;
    loop {
        let digit = usize::from(rest.as_bytes()[digits]);
        length += digit % HAS_MORE * weight;
        digits += 1;
        weight *= HAS_MORE;
        if digit < HAS_MORE {
            let text;
            (text, *rest) = rest[digits..].split_at(length);
            return text;
        }
    }
}

/// Compares label by label, as Prometheus sorts series.
impl Ord for Labels {
    fn cmp(&self, other: &Self) -> Ordering {
        let mut own = self.text.as_str();
        let mut theirs = other.text.as_str();
        // The series of one result mostly begin alike, and bytes are compared faster than labels.
        let mut alike = own.bytes().zip(theirs.bytes()).take_while(|(a, b)| a == b).count();
        while !own.is_empty() && !theirs.is_empty() {
            let before = own.len();
            let [text, other] = [&mut own, &mut theirs].map(take_text);
            let Some(left) = alike.checked_sub(before - own.len()) else { return text.cmp(other) };
            alike = left;
        }
        own.len().cmp(&theirs.len())
    }
}

impl PartialOrd for Labels {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Serialize for Labels {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter())
    }
}

impl<'de> Deserialize<'de> for Labels {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        BTreeMap::<String, String>::deserialize(deserializer).map(Labels::from_pairs)
    }
}

impl fmt::Debug for Labels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Labels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("{")?;
        for (i, (name, value)) in self.iter().enumerate() {
            let comma = if i == 0 { "" } else { "," };
            write!(f, "{comma}{name}={value:?}")?;
        }
        f.write_str("}")
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn pairs() -> impl Strategy<Value = Vec<(String, String)>> {
        let value = prop_oneof!["[xü]{0,2}", "[xü]{30,70}", Just("y".repeat(5000))];
        prop::collection::vec(("[abü]{0,2}", value), 0..8)
    }

    proptest! {
        #[test]
        fn sets_behave_like_sorted_maps(first in pairs(), second in pairs()) {
            let [(first, first_map), (second, second_map)] = [first, second].map(|pairs| {
                let mut map: BTreeMap<_, _> = pairs.iter().cloned().collect();
                map.retain(|_, value| !value.is_empty());
                (Labels::from_pairs(pairs), map)
            });
            prop_assert!(first.iter().eq(first_map.iter().map(|(name, value)| (&**name, &**value))));
            prop_assert_eq!(first.cmp(&second), first_map.cmp(&second_map));
            prop_assert_eq!(&first, &Labels::from_pairs(&first_map));
        }
    }

    #[test]
    fn labels_are_sorted_unique_and_without_empty_values() {
        let labels = Labels::from_pairs([("b", "1"), ("a", "2"), ("b", "3"), ("c", "")]);
        assert_eq!(labels.to_string(), r#"{a="2",b="3"}"#);
        assert_eq!(labels.get("b"), Some("3"));
        assert_eq!(labels.get("c"), None);
    }

    #[test]
    fn setting_an_empty_value_removes_the_label() {
        let mut labels = Labels::from_pairs([("a", "1")]);
        labels.set("a", "");
        assert!(labels.is_empty());
    }
}
