//! JSON with a checksum in its first line. Most flipped bits would leave plain JSON valid.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use xxhash_rust::xxh3::xxh3_64;

pub(crate) fn encode(value: &impl Serialize) -> Bytes {
    let json = serde_json::to_string(value).expect("text and numbers can be encoded");
    format!("{}\n{json}\n", checksum(&json)).into()
}

/// Returns `None` if the bytes are damaged.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let (stated, json) = str::from_utf8(bytes).ok()?.strip_suffix('\n')?.split_once('\n')?;
    serde_json::from_str(json).ok().filter(|_| stated == checksum(json))
}

fn checksum(json: &str) -> String {
    format!("{:016x}", xxh3_64(json.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flipped_bit_is_noticed() {
        let encoded = encode(&366);
        assert_eq!(decode(&encoded), Some(366));
        for bit in 0..8 * encoded.len() {
            let mut damaged = encoded.to_vec();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode::<u64>(&damaged), None, "bit {bit}");
        }
    }
}
