//! Makes the values and errors that the functions of templates return.

use gotmpl::{TemplateError, Value};

pub(super) fn text(content: impl AsRef<str>) -> Value {
    Value::String(content.as_ref().into())
}

pub(super) fn fail(reason: impl ToString) -> TemplateError {
    TemplateError::Exec(reason.to_string())
}
