//! The file in which `ctl` keeps a user's session for one address.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::PathBuf;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use tributary_admin_proto::UserSession;
use tributary_runtime::{Clock, SystemClock};
use tributary_time::{Millis, Timestamp};

/// The open file with a user's session. It is locked while it is open, since many providers accept
/// each refresh token only once.
pub(crate) struct SessionFile {
    path: PathBuf,
    file: File,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct SavedSession {
    pub(crate) session: String,
    #[serde(rename = "refresh_at_ms")]
    pub(crate) refresh_at: Timestamp,
    #[serde(rename = "expires_ms")]
    pub(crate) expires: Timestamp,
}

impl SessionFile {
    /// Opens and reads the session file for an address. Returns `None` if the user has not signed
    /// in there.
    pub(crate) fn find(address: &str) -> Result<Option<(Self, SavedSession)>> {
        if !session_path(address).is_some_and(|path| path.exists()) {
            return Ok(None);
        }
        let opened = Self::open(address)?;
        Ok(serde_json::from_reader(&opened.file).ok().map(|saved| (opened, saved)))
    }

    pub(crate) fn open(address: &str) -> Result<Self> {
        let path = session_path(address).context("a session needs HOME or XDG_CONFIG_HOME")?;
        let open = || {
            std::fs::create_dir_all(path.with_file_name(""))?;
            let mut options = OpenOptions::new();
            let file = options.read(true).write(true).create(true).mode(0o600).open(&path)?;
            file.lock().map(|()| file)
        };
        let file = open().with_context(|| format!("cannot open {}", path.display()))?;
        Ok(SessionFile { path, file })
    }

    pub(crate) fn save(&self, new: &UserSession) -> Result<()> {
        let valid = Millis::from_ms(new.valid_ms);
        let expires = SystemClock.now() + valid;
        let refresh_at = expires - valid / 2;
        let text = serde_json::to_vec(&SavedSession {
            session: new.session.clone(),
            refresh_at,
            expires,
        })?;
        let written = self.file.set_len(0).and_then(|()| self.file.write_all_at(&text, 0));
        written.with_context(|| format!("cannot write {}", self.path.display()))
    }

    pub(crate) fn remove(self) -> Result<()> {
        std::fs::remove_file(&self.path)
            .with_context(|| format!("cannot delete {}", self.path.display()))
    }
}

fn session_path(address: &str) -> Option<PathBuf> {
    let given = std::env::var_os("XDG_CONFIG_HOME").filter(|folder| !folder.is_empty());
    let folder = match given {
        Some(folder) => PathBuf::from(folder),
        None => std::env::home_dir()?.join(".config"),
    };
    Some(folder.join("tributary/sessions").join(address.replace('/', "_") + ".json"))
}
