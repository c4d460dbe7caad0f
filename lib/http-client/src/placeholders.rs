//! Fills in the secrets that a configuration names.

use tributary_model::Tenant;

use crate::error::SettingsError;

/// Replaces `${env:NAME}` and `${file:PATH}`, and leaves `${tenant}` as it is.
pub fn fill_in(text: &str) -> Result<String, SettingsError> {
    fill_in_and_note(text, &mut Vec::new())
}

/// Replaces placeholders as [`fill_in`] does, and adds the value of each to `secrets`.
pub(crate) fn fill_in_and_note(
    mut text: &str,
    secrets: &mut Vec<String>,
) -> Result<String, SettingsError> {
    let mut filled = String::new();
    while let Some((before, rest)) = text.split_once("${") {
        let (placeholder, after) = rest.split_once('}').ok_or(SettingsError::Placeholder)?;
        let value = match placeholder.split_once(':') {
            Some(("env", name)) => {
                std::env::var(name).map_err(|_| SettingsError::Variable(name.into()))?
            }
            Some(("file", file)) => std::fs::read_to_string(file)
                .map_err(|error| SettingsError::UnreadableSecret { file: file.into(), error })?,
            None if placeholder == "tenant" => Tenant::PLACEHOLDER.into(),
            _ => return Err(SettingsError::Placeholder),
        };
        filled.extend([before, value.trim()]);
        secrets.push(value.trim().into());
        text = after;
    }
    Ok(filled + text)
}
