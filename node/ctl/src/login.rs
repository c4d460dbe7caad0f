//! `tributary ctl login` and `logout`.

use std::time::Duration;

use anyhow::{Result, bail};
use serde_json::json;
use tokio::time::{Instant, sleep};
use tributary_admin_proto::{BeginLoginRequest, PollLoginRequest, SessionRequest};

use crate::client::{AdminArgs, Output, print_json};
use crate::session_file::SessionFile;
use crate::table::printable;

pub(crate) async fn login(admin: AdminArgs) -> Result<()> {
    let begun = admin.call_login(async |core| core.begin(BeginLoginRequest {}).await).await?;
    let [url, code] = [&begun.url, &begun.user_code].map(|text| printable(text));
    eprintln!("Open {url} in a browser, and confirm the code {code}.");
    let began = Instant::now();
    let mut interval_ms = begun.interval_ms.max(1000);
    while began.elapsed() < Duration::from_millis(begun.timeout_ms) {
        sleep(Duration::from_millis(interval_ms)).await;
        let request = PollLoginRequest { flow: begun.flow.clone() };
        let polled = admin.call_login(async |core| core.poll(request).await).await?;
        interval_ms += polled.slow_down_ms;
        let Some(session) = polled.session else { continue };
        SessionFile::open(admin.first_address())?.save(&session)?;
        match admin.output {
            Output::Json => print_json(&json!({ "name": session.name })),
            Output::Table => println!("Signed in as {}.", printable(&session.name)),
        }
        return Ok(());
    }
    bail!("the code has expired: run the command again")
}

pub(crate) async fn logout(admin: AdminArgs) -> Result<()> {
    let Some((file, saved)) = SessionFile::find(admin.first_address())? else {
        bail!("you are not signed in at {}", admin.first_address());
    };
    let request = SessionRequest { session: saved.session };
    let ended = admin.call_login(async |core| core.logout(request).await).await;
    file.remove()?;
    if let Err(error) = ended {
        bail!("the session is deleted here, but a copy of it would still be valid: {error:#}");
    }
    match admin.output {
        Output::Json => print_json(&json!({ "signed_out": true })),
        Output::Table => println!("Signed out, also in the web UI and on other machines."),
    }
    Ok(())
}
