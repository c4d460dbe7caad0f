//! Exports families of the in-memory disk to files, and loads them from such files.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tributary_model::codec::{DecodeError, Reader, Writer};

use super::contents::FileContents;
use super::tables::Tables;
use super::tree::{FolderRef, Node, Tree, fault};
use crate::{DiskError, ErrorKind, KeyValue, Result};

/// The ending of an exported file's name. There is one file for each family.
const SUFFIX: &str = ".rows";

pub(super) fn files(tables: &Tables) -> Vec<(String, Vec<u8>)> {
    let mut files = Vec::new();
    for name in tables.names() {
        let mut w = Writer::new();
        for (key, value) in tables.current_rows(name) {
            w.bytes(key);
            w.bytes(value);
        }
        files.push((format!("{name}{SUFFIX}"), w.into_bytes()));
    }
    files
}

pub(super) fn store(tree: &mut Tree, dir: &str, files: Vec<(String, Vec<u8>)>) -> Result<()> {
    let (above, name) = tree.parent(dir)?;
    if tree.find(dir)?.is_some() {
        return Err(fault(dir, "export", "the folder is there already"));
    }
    let folder = FolderRef::default();
    for (name, bytes) in files {
        let contents = Arc::new(Mutex::new(FileContents::durable(&bytes)));
        tree.set_durably(&folder, &name, Node::File(contents));
    }
    tree.set(&above, &name, Some(Node::Folder(folder)), None);
    Ok(())
}

/// Loads the families of a folder from exported files, if it has such files and no families yet.
pub(super) fn load(
    tree: &mut Tree,
    folder: &FolderRef,
    dir: &str,
    names: &[&'static str],
) -> Result<()> {
    if folder.lock().tables.is_some() {
        return Ok(());
    }
    let corrupt = |reason: String| DiskError::new(ErrorKind::Corrupt, dir, "open families", reason);
    let mut tables = Tables::default();
    let mut loaded = Vec::new();
    for (file, node) in tree.names(folder) {
        let (Some(name), Node::File(contents)) = (file.strip_suffix(SUFFIX), node) else {
            continue;
        };
        let known = names.iter().find(|known| **known == name);
        let known =
            known.ok_or_else(|| corrupt(format!("family {name} is not in the list of names")))?;
        let rows = rows(contents.lock().bytes());
        tables.fill(known, rows.map_err(|error| corrupt(format!("{file}: {error}")))?);
        loaded.push(file);
    }
    if loaded.is_empty() {
        return Ok(());
    }
    if loaded.len() < names.len() {
        return Err(corrupt("some of its files are missing".into()));
    }
    folder.lock().tables = Some(Arc::new(Mutex::new(tables)));
    for file in loaded {
        tree.set(folder, &file, None, None);
    }
    tree.sync(folder);
    Ok(())
}

fn rows(bytes: &[u8]) -> std::result::Result<Vec<KeyValue>, DecodeError> {
    let mut r = Reader::new(bytes);
    let mut rows = Vec::new();
    while !r.is_empty() {
        rows.push((Bytes::copy_from_slice(r.bytes()?), Bytes::copy_from_slice(r.bytes()?)));
    }
    Ok(rows)
}
