//! The fields that hold numbers, text and collections.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use tributary_model::{Duration, EdgeScope, Feed, Tenant};
use tributary_proto::link::{CoreMember, Levels};
use tributary_proto::{Timeline, node};
use tributary_time::Timestamp;

use super::Field;
use super::messages::{DocumentChange, FailedRelease, Numbers, Strings};
use crate::stored_field;

macro_rules! unchanged {
    ($($name:ty),*) => {
        $(stored_field!($name as $name, |value| value.clone(), |field| Some(field));)*
    };
}

unchanged!(bool, u32, u64, i64, f64, String, Bytes, CoreMember);
stored_field!(u16 as u32, |value| (*value).into(), |field| field.try_into().ok());
stored_field!(Arc<str> as String, |value| value.to_string(), |field| Some(field.into()));
stored_field!(Duration as u64, |value| value.as_ms(), |ms| Some(Duration::ms(ms)));
stored_field!(Timestamp as i64, |time| time.as_ms(), |ms| Some(Timestamp::from_ms(ms)));
stored_field!(Feed as Bytes, |feed| feed.encode().into(), |encoded| Feed::decode(&encoded).ok());
stored_field!(Timeline as u32, |timeline| timeline.0, |number| Some(Timeline(number)));
stored_field!(Levels as Option<Levels>, |value| Some(*value), |required| required);
stored_field!(CoreMember as Option<CoreMember>, |value| Some(value.clone()), |required| required);
stored_field!(Vec<String> as Strings, |values| Strings { values: values.clone() }, |list| Some(list.values));
stored_field!(Vec<u64> as Numbers, |values| Numbers { values: values.clone() }, |list| Some(list.values));
stored_field!(
    Option<Bytes> as DocumentChange,
    |content| DocumentChange { content: content.clone() },
    |change| Some(change.content)
);
stored_field!(
    (String, String) as FailedRelease,
    |(release, reason)| FailedRelease { release: release.clone(), reason: reason.clone() },
    |failed| Some((failed.release, failed.reason))
);

stored_field!(
    BTreeSet<Tenant> as node::TenantNames,
    |tenants| node::TenantNames { names: tenants.to_field() },
    |tenants| Field::from_field(tenants.names)
);
stored_field!(
    EdgeScope as node::EdgeScope,
    |scope| node::EdgeScope {
        tenants: scope.tenants.to_field(),
        labels: scope.labels.clone(),
        max_rate: scope.max_rate
    },
    |scope| Some(EdgeScope {
        tenants: Field::from_field(scope.tenants)?,
        labels: scope.labels,
        max_rate: scope.max_rate
    })
);
stored_field!(EdgeScope as Option<node::EdgeScope>, |scope| Some(scope.to_field()), |required| {
    Field::from_field(required?)
});

impl<F, T: Field<F>> Field<Option<F>> for Option<T> {
    fn to_field(&self) -> Option<F> {
        self.as_ref().map(T::to_field)
    }

    fn from_field(field: Option<F>) -> Option<Self> {
        field.map_or(Some(None), |present| T::from_field(present).map(Some))
    }
}

impl<F, T: Field<F>> Field<F> for Arc<T> {
    fn to_field(&self) -> F {
        T::to_field(self)
    }

    fn from_field(field: F) -> Option<Self> {
        T::from_field(field).map(Arc::new)
    }
}

impl<F, T: Field<F>> Field<F> for Box<T> {
    fn to_field(&self) -> F {
        T::to_field(self)
    }

    fn from_field(field: F) -> Option<Self> {
        T::from_field(field).map(Box::new)
    }
}

impl<F, T: Field<F>> Field<Vec<F>> for Vec<T> {
    fn to_field(&self) -> Vec<F> {
        self.iter().map(T::to_field).collect()
    }

    fn from_field(field: Vec<F>) -> Option<Self> {
        field.into_iter().map(T::from_field).collect()
    }
}

impl<F, T: Field<F> + Ord> Field<Vec<F>> for BTreeSet<T> {
    fn to_field(&self) -> Vec<F> {
        self.iter().map(T::to_field).collect()
    }

    fn from_field(field: Vec<F>) -> Option<Self> {
        field.into_iter().map(T::from_field).collect()
    }
}

impl<E: Ord, F, K: Field<E> + Ord, V: Field<F>> Field<BTreeMap<E, F>> for BTreeMap<K, V> {
    fn to_field(&self) -> BTreeMap<E, F> {
        self.iter().map(|(key, value)| (key.to_field(), value.to_field())).collect()
    }

    fn from_field(field: BTreeMap<E, F>) -> Option<Self> {
        field.into_iter().map(|(key, value)| K::from_field(key).zip(V::from_field(value))).collect()
    }
}
