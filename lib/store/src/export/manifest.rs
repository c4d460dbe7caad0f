//! The manifest of an export: a text file with a line for each shard and file, and a hash of all
//! lines at the end.
//!
//! ```text
//! tributary export 5
//! shards 16
//! shard 3 entries 1203 term 2 node 9 commit 7
//! file a6b027b67ea9f1eb79b98e5d40656a87 18273 000012.sst
//! end 60c84474a3278c8e24542a31b2866562
//! ```

use std::fmt::Write;
use std::str::SplitWhitespace;

use tributary_proto::ShardId;
use xxhash_rust::xxh3::xxh3_128;

use crate::log_position::Leader;

const TITLE: &str = "tributary export 5";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    /// Number of shards in the store, of which the export may contain only some.
    pub shards: u16,
    pub parts: Vec<Part>,
}

/// One exported shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    pub shard: ShardId,
    /// Number of log entries that the shard had applied.
    pub entries: u64,
    /// The leader that proposed the last applied entry.
    pub leader: Leader,
    /// Number of the shard's last checkpoint.
    pub commit: u64,
    pub files: Vec<FileSum>,
}

/// The name, size and checksum of an exported file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileSum {
    pub name: String,
    pub bytes: u64,
    /// 128-bit XXH3 hash of the content.
    pub hash: u128,
}

impl FileSum {
    pub fn from_content(name: String, bytes: &[u8]) -> Self {
        FileSum { name, bytes: bytes.len() as u64, hash: xxh3_128(bytes) }
    }
}

impl Part {
    pub fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.bytes).sum()
    }
}

impl Manifest {
    pub fn part(&self, shard: ShardId) -> Option<&Part> {
        self.parts.iter().find(|part| part.shard == shard)
    }

    pub fn text(&self) -> String {
        let mut text = format!("{TITLE}\nshards {}\n", self.shards);
        for Part { shard, entries, leader: Leader { term, node }, commit, files } in &self.parts {
            let _ = writeln!(
                text,
                "shard {shard} entries {entries} term {term} node {node} commit {commit}"
            );
            for FileSum { name, bytes, hash } in files {
                let _ = writeln!(text, "file {hash:032x} {bytes} {name}");
            }
        }
        let hash = xxh3_128(text.as_bytes());
        let _ = writeln!(text, "end {hash:032x}");
        text
    }

    /// Checks and decodes a manifest. The error describes what is wrong with it.
    pub fn parse(text: &[u8]) -> Result<Self, String> {
        let text = str::from_utf8(text).map_err(|_| "the manifest is not UTF-8 text")?;
        if !text.starts_with(&format!("{TITLE}\n")) {
            let found = text.lines().next().unwrap_or_default();
            return Err(format!("it begins with {found:?}, and this version reads {TITLE:?}"));
        }
        let end = text.rfind("end ").ok_or("the end of the manifest is missing")?;
        if text[end..] != format!("end {:032x}\n", xxh3_128(&text.as_bytes()[..end])) {
            return Err("the manifest does not match its hash".into());
        }
        let mut manifest = Manifest { shards: 0, parts: Vec::new() };
        for line in text[..end].lines().skip(1) {
            manifest.read(line).ok_or_else(|| format!("unknown line {line:?}"))?;
        }
        Ok(manifest)
    }

    fn read(&mut self, line: &str) -> Option<()> {
        let mut words = line.split_whitespace();
        match words.next()? {
            "shards" => self.shards = number(&mut words)?,
            "shard" => {
                let shard = ShardId(number(&mut words)?);
                let mut named = |name| {
                    if words.next()? != name {
                        return None;
                    }
                    number(&mut words)
                };
                let entries = named("entries")?;
                let leader = Leader { term: named("term")?, node: named("node")? };
                let commit = named("commit")?;
                self.parts.push(Part { shard, entries, leader, commit, files: Vec::new() });
            }
            "file" => {
                let hash = u128::from_str_radix(words.next()?, 16).ok()?;
                let bytes = number(&mut words)?;
                // Reject names that lead out of the shard's folder.
                let name = words.next().filter(|name| !name.contains('/') && *name != "..")?;
                self.parts.last_mut()?.files.push(FileSum { name: name.to_owned(), bytes, hash });
            }
            _ => return None,
        }
        if words.next().is_some() {
            return None;
        }
        Some(())
    }
}

fn number<T: std::str::FromStr>(words: &mut SplitWhitespace<'_>) -> Option<T> {
    words.next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest() -> Manifest {
        let file = FileSum::from_content("000012.sst".into(), b"rows");
        let empty = FileSum::from_content("000013.log".into(), b"");
        let leader = Leader { term: 2, node: 9 };
        let part =
            |shard, files| Part { shard: ShardId(shard), entries: 1203, leader, commit: 7, files };
        Manifest { shards: 16, parts: vec![part(3, vec![file, empty]), part(4, vec![])] }
    }

    const PINNED: &str = "\
tributary export 5
shards 16
shard 3 entries 1203 term 2 node 9 commit 7
file a6b027b67ea9f1eb79b98e5d40656a87 4 000012.sst
file 99aa06d3014798d86001c324468d497f 0 000013.log
shard 4 entries 1203 term 2 node 9 commit 7
end bd77cda577974b5a1726e6b96bcba87e
";

    #[test]
    fn the_text_is_pinned_and_can_be_parsed() {
        let text = manifest().text();
        assert_eq!(text, PINNED);
        assert_eq!(Manifest::parse(text.as_bytes()), Ok(manifest()));
    }

    #[test]
    fn any_change_is_detected() {
        let text = manifest().text().into_bytes();
        for at in 0..text.len() {
            let mut changed = text.clone();
            changed[at] ^= 1;
            assert!(Manifest::parse(&changed).is_err(), "byte {at}");
            assert!(Manifest::parse(&text[..at]).is_err(), "cut at {at}");
        }
        let newer = String::from_utf8(text).unwrap().replace("export 5", "export 6");
        let refused = Manifest::parse(newer.as_bytes()).unwrap_err();
        assert!(refused.contains("this version reads"), "{refused}");
    }

    #[test]
    fn file_names_cannot_leave_the_folder() {
        for name in ["../x", "a/b", ".."] {
            let mut manifest = manifest();
            manifest.parts[0].files[0].name = name.into();
            assert!(Manifest::parse(manifest.text().as_bytes()).is_err(), "{name}");
        }
    }
}
