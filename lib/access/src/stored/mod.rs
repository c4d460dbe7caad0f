//! The encoding of the tenant registry and of the rest of the cluster metadata: a protobuf message,
//! and then its checksum.
//!
//! The code works with its own types, which have valid names and no absent fields. The macros here
//! map each of them to the message of the same name. A field or a variant that only one side has
//! does not compile.

mod fields;
mod older_edge;
mod registry;

use bytes::Bytes;
use prost::Message;
pub use tributary_proto::metadata as messages;
use xxhash_rust::xxh3::xxh3_64;

/// A value that converts to and from a protobuf field of the type `F`.
pub trait Field<F>: Sized {
    fn to_field(&self) -> F;

    /// Converts a field back to the value. Returns `None` if the field is invalid, or is required
    /// and absent.
    fn from_field(field: F) -> Option<Self>;
}

/// A value that is stored as a protobuf message of its own, followed by a checksum.
pub trait Stored: Field<Self::Message> {
    type Message: Message + Default;

    fn encode(&self) -> Bytes {
        encode_message(&self.to_field())
    }

    /// Decodes what `encode` has written. Returns `None` if the bytes are damaged, or are of a kind
    /// that this build does not know.
    fn decode(encoded: &[u8]) -> Option<Self> {
        Self::from_field(decode_message(encoded)?)
    }
}

fn encode_message(message: &impl Message) -> Bytes {
    let mut encoded = message.encode_to_vec();
    encoded.extend(xxh3_64(&encoded).to_le_bytes());
    encoded.into()
}

fn decode_message<M: Message + Default>(encoded: &[u8]) -> Option<M> {
    let (message, _) = encoded
        .split_last_chunk()
        .filter(|(message, checksum)| xxh3_64(message).to_le_bytes() == **checksum)?;
    M::decode(message).ok()
}

/// Implements [`Field`] with a conversion in each direction.
#[macro_export]
macro_rules! stored_field {
    ($own:ty as $field:ty, |$value:pat_param| $to:expr, |$stored:pat_param| $from:expr) => {
        impl $crate::stored::Field<$field> for $own {
            fn to_field(&self) -> $field {
                let $value = self;
                $to
            }

            fn from_field($stored: $field) -> Option<Self> {
                $from
            }
        }
    };
}

/// Implements [`Stored`] for a struct whose message has the same fields.
/// `created as created_ms` maps a field to one that has another name in the message.
#[macro_export]
macro_rules! stored_struct {
    ($name:ident { $($field:ident $(as $stored:ident)?),* }) => {
        $crate::stored_struct!(@names $name { $([$field $($stored)? $field]),* });
    };
    // The second name is the one after `as` if there was one, and otherwise repeats the first.
    (@names $name:ident { $([$field:ident $stored:ident $($unused:ident)?]),* }) => {
        $crate::stored_struct!(
            $name,
            |value| messages::$name { $($stored: value.$field.to_field()),* },
            |message| Some($name { $($field: Field::from_field(message.$stored)?),* })
        );
    };
    ($name:ident, $($conversions:tt)*) => {
        const _: () = {
            use $crate::stored::{Field, Stored, messages};

            impl Stored for $name {
                type Message = messages::$name;
            }
            $crate::stored_field!($name as messages::$name, $($conversions)*);
            $crate::stored_field!(
                $name as Option<messages::$name>,
                |value| Some(value.to_field()),
                |required| Field::from_field(required?)
            );
        };
    };
}

/// Implements [`Stored`] for an enum whose message has a `oneof kind`. Each variant with named
/// fields has a message of its name. The variants after `wrapping` have one unnamed field.
#[macro_export]
macro_rules! stored_enum {
    (
        $name:ident in $module:ident {
            $($variant:ident { $($field:ident $(as $stored:ident)?),* },)*
        }
        $(wrapping $($wrapper:ident),*)?
    ) => {
        $crate::stored_enum!(
            @names $name in $module { $($variant { $([$field $($stored)? $field]),* },)* }
            $(wrapping $($wrapper),*)?
        );
    };
    // The second name is the one after `as` if there was one, and otherwise repeats the first.
    (
        @names $name:ident in $module:ident {
            $($variant:ident { $([$field:ident $stored:ident $($unused:ident)?]),* },)*
        }
        $(wrapping $($wrapper:ident),*)?
    ) => {
        const _: () = {
            use $crate::stored::messages::$module::Kind;

            $crate::stored_struct!(
                $name,
                |value| messages::$name {
                    kind: Some(match value {
                        $($name::$variant { $($field),* } =>
                            Kind::$variant(messages::$variant { $($stored: $field.to_field()),* }),)*
                        $($($name::$wrapper(inner) => Kind::$wrapper(inner.to_field()),)*)?
                    }),
                },
                |message| Some(match message.kind? {
                    $(Kind::$variant(messages::$variant { $($stored: $field),* }) =>
                        $name::$variant { $($field: Field::from_field($field)?),* },)*
                    $($(Kind::$wrapper(inner) => $name::$wrapper(Field::from_field(inner)?),)*)?
                })
            );
        };
    };
}
