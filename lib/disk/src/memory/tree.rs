//! Folders and names, and which names a crash may lose.
//!
//! A change of a name is visible at once, and durable when its folder is synced. For each name, a
//! crash keeps some of its first pending changes. Only a rename connects two names: a crash may
//! keep both the old and the new name, but never loses both.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::contents::FileContents;
use super::rng::SeededRng;
use super::tables::Tables;
use crate::{DiskError, ErrorKind, Result};

#[derive(Clone)]
pub(super) enum Node {
    File(Arc<Mutex<FileContents>>),
    Folder(FolderRef),
}

pub(super) type FolderRef = Arc<Mutex<Folder>>;

#[derive(Default)]
pub(super) struct Folder {
    now: BTreeMap<String, Node>,
    durable: BTreeMap<String, Node>,
    /// The families that were opened in this folder.
    pub(super) tables: Option<Arc<Mutex<Tables>>>,
}

struct Change {
    id: u64,
    folder: FolderRef,
    name: String,
    to: Option<Node>,
    /// A change that must survive a crash if this one does.
    needs: Option<ChangeRef>,
}

#[derive(Clone)]
pub(super) struct ChangeRef {
    folder: FolderRef,
    name: String,
    id: u64,
}

#[derive(Default)]
pub(super) struct Tree {
    root: FolderRef,
    pending: Vec<Change>,
    changes: u64,
}

impl Tree {
    /// Makes a deep copy of the tree in which everything is durable, and adds the copy's tables to
    /// `tables`.
    pub(super) fn copy(&self, tables: &mut Vec<Weak<Mutex<Tables>>>) -> Tree {
        Tree { root: copy_folder(&self.root, tables), ..Tree::default() }
    }

    pub(super) fn find(&self, path: &str) -> Result<Option<Node>> {
        let mut node = Node::Folder(Arc::clone(&self.root));
        for part in parts(path)? {
            let Node::Folder(folder) = node else {
                return Ok(None);
            };
            match folder.lock().now.get(part) {
                Some(next) => node = next.clone(),
                None => return Ok(None),
            }
        }
        Ok(Some(node))
    }

    /// The folder that holds the last part of `path`, and that part.
    pub(super) fn parent(&self, path: &str) -> Result<(FolderRef, String)> {
        let path_parts = parts(path)?;
        let Some((name, above)) = path_parts.split_last() else {
            return Err(fault(path, "find", "the disk's root has no name"));
        };
        match self.find(&above.join("/"))? {
            Some(Node::Folder(folder)) => Ok((folder, (*name).to_owned())),
            Some(Node::File(_)) => Err(fault(path, "find", "not a folder")),
            None => Err(fault(path, "find", "no such folder")),
        }
    }

    pub(super) fn names(&self, folder: &FolderRef) -> Vec<(String, Node)> {
        folder.lock().now.iter().map(|(name, node)| (name.clone(), node.clone())).collect()
    }

    /// Creates the folder `path`, with all missing folders above it.
    pub(super) fn make(&mut self, path: &str) -> Result<FolderRef> {
        let mut folder = Arc::clone(&self.root);
        for part in parts(path)? {
            let there = folder.lock().now.get(part).cloned();
            folder = match there {
                Some(Node::Folder(next)) => next,
                Some(Node::File(_)) => return Err(fault(path, "make folder", "not a folder")),
                None => {
                    let next = FolderRef::default();
                    self.set(&folder, part, Some(Node::Folder(Arc::clone(&next))), None);
                    next
                }
            };
        }
        Ok(folder)
    }

    /// Makes every name on the way to `path` durable.
    pub(super) fn make_path_durable(&mut self, path: &str) -> Result<()> {
        let mut folder = Arc::clone(&self.root);
        for part in parts(path)? {
            self.make_durable(&folder, part, u64::MAX);
            let next = folder.lock().now.get(part).cloned();
            match next {
                Some(Node::Folder(next)) => folder = next,
                _ => break,
            }
        }
        Ok(())
    }

    pub(super) fn set(
        &mut self,
        folder: &FolderRef,
        name: &str,
        to: Option<Node>,
        needs: Option<ChangeRef>,
    ) -> ChangeRef {
        self.changes += 1;
        let mut inner = folder.lock();
        match &to {
            Some(node) => inner.now.insert(name.to_owned(), node.clone()),
            None => inner.now.remove(name),
        };
        let folder = Arc::clone(folder);
        let name = name.to_owned();
        let id = self.changes;
        let change = ChangeRef { folder: Arc::clone(&folder), name: name.clone(), id };
        self.pending.push(Change { id, folder, name, to, needs });
        change
    }

    /// Makes the entry `name` of a folder point to `to`, and makes that change durable at once.
    pub(super) fn set_durably(&mut self, folder: &FolderRef, name: &str, to: Node) {
        let change = self.set(folder, name, Some(to), None);
        self.make_durable(folder, name, change.id);
    }

    pub(super) fn sync(&mut self, folder: &FolderRef) {
        let names: BTreeSet<String> = self
            .pending
            .iter()
            .filter(|change| Arc::ptr_eq(&change.folder, folder))
            .map(|change| change.name.clone())
            .collect();
        for name in names {
            self.make_durable(folder, &name, u64::MAX);
        }
    }

    /// Makes the pending changes of the folder's entry `name` durable, up to the change with the id
    /// `last`, together with the changes on which they depend.
    fn make_durable(&mut self, folder: &FolderRef, name: &str, last: u64) {
        let (mine, rest) = std::mem::take(&mut self.pending).into_iter().partition(|change| {
            Arc::ptr_eq(&change.folder, folder) && change.name == name && change.id <= last
        });
        self.pending = rest;
        for change in mine {
            if let Some(needed) = &change.needs {
                self.make_durable(&needed.folder, &needed.name, needed.id);
            }
            change.apply();
        }
    }

    /// Applies a power failure: each pending change of a name is kept or lost. Files and folders
    /// without a name are gone.
    pub(super) fn crash(&mut self, rng: &mut SeededRng) {
        let mut kept = BTreeSet::new();
        let mut lost: Vec<(FolderRef, String)> = Vec::new();
        for change in std::mem::take(&mut self.pending) {
            let is_cut_off = lost
                .iter()
                .any(|(folder, name)| Arc::ptr_eq(folder, &change.folder) && *name == change.name);
            // A needed change that is not pending any more is durable already.
            let has_needed = change.needs.as_ref().is_none_or(|needed| {
                kept.contains(&needed.id)
                    || !lost.iter().any(|(folder, name)| {
                        Arc::ptr_eq(folder, &needed.folder) && *name == needed.name
                    })
            });
            if !is_cut_off && has_needed && rng.coin() {
                kept.insert(change.id);
                change.apply();
            } else {
                lost.push((change.folder, change.name));
            }
        }
        crash_folder(&self.root, rng);
    }

    /// The size of all files and families, in bytes.
    pub(super) fn used(&self) -> u64 {
        used(&self.root)
    }
}

impl Change {
    fn apply(&self) {
        let mut folder = self.folder.lock();
        match &self.to {
            Some(node) => folder.durable.insert(self.name.clone(), node.clone()),
            None => folder.durable.remove(&self.name),
        };
    }
}

fn copy_folder(folder: &FolderRef, all_tables: &mut Vec<Weak<Mutex<Tables>>>) -> FolderRef {
    let folder = folder.lock();
    let mut now = BTreeMap::new();
    for (name, node) in &folder.now {
        let copy = match node {
            Node::Folder(inner) => Node::Folder(copy_folder(inner, all_tables)),
            Node::File(file) => {
                Node::File(Arc::new(Mutex::new(FileContents::durable(file.lock().bytes()))))
            }
        };
        now.insert(name.clone(), copy);
    }
    let tables = folder.tables.as_ref().map(|tables| Arc::new(Mutex::new(tables.lock().clone())));
    all_tables.extend(tables.as_ref().map(Arc::downgrade));
    Arc::new(Mutex::new(Folder { durable: now.clone(), now, tables }))
}

fn crash_folder(folder: &FolderRef, rng: &mut SeededRng) {
    let nodes: Vec<Node> = {
        let mut folder = folder.lock();
        folder.now = folder.durable.clone();
        folder.now.values().cloned().collect()
    };
    for node in nodes {
        match node {
            Node::File(contents) => contents.lock().crash(rng),
            Node::Folder(folder) => crash_folder(&folder, rng),
        }
    }
}

fn used(folder: &FolderRef) -> u64 {
    let folder = folder.lock();
    let tables = folder.tables.as_ref().map_or(0, |tables| tables.lock().bytes());
    let below: u64 = folder
        .now
        .values()
        .map(|node| match node {
            Node::File(contents) => contents.lock().len(),
            Node::Folder(folder) => used(folder),
        })
        .sum();
    tables + below
}

fn parts(path: &str) -> Result<Vec<&str>> {
    let parts: Vec<&str> = path.split('/').filter(|part| !part.is_empty()).collect();
    if parts.iter().any(|part| matches!(*part, "." | "..")) {
        return Err(fault(path, "find", "a path goes down only, without . and .."));
    }
    Ok(parts)
}

pub(super) fn fault(path: &str, doing: &'static str, reason: &str) -> DiskError {
    DiskError::new(ErrorKind::Io, path, doing, reason)
}
