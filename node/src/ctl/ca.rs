//! `tributary ctl ca`: the certificates of a cluster. It only reads and writes files, since it is needed before any node
//! runs.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use clap::Subcommand;
use time::OffsetDateTime;
use tributary_link::pki::{self, KeyedCertificate, PeerName};

use crate::certificates::{AUTHORITY, NODE, NODE_KEY};

#[derive(Subcommand)]
pub enum CaCommand {
    /// Creates the certificate authority of a new cluster
    Init {
        /// Folder to create. Keep its authority.key secret: it can make certificates for any node
        #[arg(value_name = "DIR")]
        folder: PathBuf,
        /// Days until it expires
        #[arg(long, value_name = "N", default_value_t = 3650)]
        days: u32,
    },
    /// Issues a certificate for a node, in a folder that `link.certificates` names
    Issue {
        /// core/NAME or edge/NAME
        #[arg(value_name = "NODE")]
        name: PeerName,
        /// Folder of the certificate authority
        #[arg(long, value_name = "DIR")]
        ca: PathBuf,
        /// Folder to create
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
        /// Days until it expires
        #[arg(long, value_name = "N", default_value_t = 366)]
        days: u32,
        /// Replaces the certificate in the folder. A running node uses the new one within seconds
        #[arg(long)]
        replace: bool,
    },
}

const AUTHORITY_KEY: &str = "authority.key";

pub(super) fn run(command: CaCommand) -> Result<()> {
    let now = OffsetDateTime::now_utc();
    match command {
        CaCommand::Init { folder, days } => {
            let KeyedCertificate { certificate, key } = pki::create_authority(now, days)?;
            create(&folder, &[(AUTHORITY, &certificate), (AUTHORITY_KEY, &key)], false)?;
            println!(
                "{0} is a new certificate authority. Next: tributary ctl ca issue core/NAME --ca {0} --out DIR",
                folder.display()
            );
        }
        CaCommand::Issue { name, ca, out, days, replace } => {
            let read = |file| {
                let path = ca.join(file);
                fs::read_to_string(&path).with_context(|| {
                    format!("cannot read {}: make it with 'tributary ctl ca init'", path.display())
                })
            };
            let authority =
                KeyedCertificate { certificate: read(AUTHORITY)?, key: read(AUTHORITY_KEY)? };
            let own = pki::issue(&authority, &name, now, days)?;
            let files = [
                (AUTHORITY, &authority.certificate),
                (NODE, &own.certificate),
                (NODE_KEY, &own.key),
            ];
            create(&out, &files, replace)?;
            println!("{} has the certificate of {name}, valid for {days} days", out.display());
        }
    }
    Ok(())
}

/// Creates a folder with files that only its owner can read.
fn create(folder: &Path, files: &[(&str, &String)], replace: bool) -> Result<()> {
    fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))?;
    for (name, text) in files {
        let path = folder.join(name);
        let file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(true)
            .create_new(!replace)
            .mode(0o600)
            .open(&path);
        match file {
            Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {
                bail!("{} exists already: name another folder, or renew the certificate of a node with --replace", path.display())
            }
            file => file.and_then(|mut file| file.write_all(text.as_bytes())),
        }
        .with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(())
}
