//! Parses label names in paths.
//!
//! A name is written as it is, or escaped. Escaped names begin with `U__`. They have `__` for an
//! underscore, and `_<hex>_` for other characters that are not letters or digits:
//! <https://github.com/prometheus/proposals/blob/main/proposals/2023-08-21-utf8.md>.

use crate::request::error::{ApiError, ApiErrorKind};

pub(crate) fn label_name(in_path: &str) -> Result<String, ApiError> {
    let name = match in_path.strip_prefix("U__") {
        Some(escaped) => unescaped(escaped),
        None if in_path.is_empty() => None,
        None => Some(in_path.to_owned()),
    };
    name.ok_or_else(|| {
        ApiError::new(ApiErrorKind::BadData, format!("invalid label name: {in_path:?}"))
    })
}

fn unescaped(text: &str) -> Option<String> {
    let mut name = String::new();
    let mut rest = text;
    while let Some((plain, escape)) = rest.split_once('_') {
        name.push_str(plain);
        let (code, after) = escape.split_once('_')?;
        name.push(match code {
            "" => '_',
            code => char::from_u32(u32::from_str_radix(code, 16).ok()?)?,
        });
        rest = after;
    }
    name.push_str(rest);
    (!name.is_empty()).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_names_are_not_changed() {
        for name in ["job", "__name__", "_", "a1", "U_", "service.name", "é"] {
            assert_eq!(label_name(name).unwrap(), name);
        }
    }

    #[test]
    fn escaped_names_are_unescaped() {
        assert_eq!(label_name("U__http_2e_status__code").unwrap(), "http.status_code");
        assert_eq!(label_name("U____name__").unwrap(), "_name_");
    }

    #[test]
    fn invalid_names_are_errors() {
        for name in ["", "U__", "U__a_", "U__a_zz_", "U__a_d800_"] {
            assert!(label_name(name).is_err(), "{name}");
        }
    }
}
