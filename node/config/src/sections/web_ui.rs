//! The section `web_ui`.

use tributary_tls::ClientTls;

use super::oidc::check_sign_in_url;
use crate::checks::Checks;
use crate::endpoint::check_url;
use crate::yaml::section;

section! {
    /// The web UI.
    pub struct WebUi {
        /// The URL at which users open the web UI, for the links in alerts. If empty, the core's
        /// own address is used. Single sign-on requires it: with `/auth/callback`, it is the
        /// redirect URI.
        pub external_url: String = String::new(),
        /// The URL that a click on an exemplar opens, such as
        /// `http://localhost:16686/trace/{trace}?uiFind={span}`. Other placeholders: {service},
        /// {start} and {end} in seconds, {start_ms} and {end_ms}. docs/guides/web-ui.md has the
        /// addresses of other viewers.
        pub trace_url: String = String::new(),
        /// The URL of a service's logs in the selected range, such as
        /// `http://localhost:9428/select/vmui/#/?query=service.name:{service}`. Other placeholders:
        /// {start} and {end} in seconds, {start_ms} and {end_ms}.
        pub logs_url: String = String::new(),
    }
}

impl WebUi {
    pub(crate) fn check(&self, has_oidc: bool, checks: &mut Checks) {
        if !self.external_url.is_empty() {
            check_url("external_url", &self.external_url, &ClientTls::default(), checks);
        } else if has_oidc {
            checks.invalid("external_url", "empty", "the URL of the web UI, since oidc is set");
        }
        if has_oidc {
            check_sign_in_url("external_url", &self.external_url, checks);
        }
        let urls =
            [("trace_url", &self.trace_url, "{trace}"), ("logs_url", &self.logs_url, "{service}")];
        for (name, url, placeholder) in urls {
            let is_web = url.starts_with("http://") || url.starts_with("https://");
            if !(url.is_empty() || (is_web && url.contains(placeholder))) {
                let expected = format!(
                    "a URL that begins with http:// or https://, and contains the placeholder {placeholder}"
                );
                checks.invalid(name, url, &expected);
            }
        }
    }
}
