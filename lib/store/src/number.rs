//! A small file that holds one number, with a checksum against flipped bits.

use bytes::Bytes;
use tributary_disk::Disk;
use xxhash_rust::xxh3::xxh3_64;

/// The result of reading a file that should hold one number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Found {
    /// The file does not exist.
    Nothing,
    Number(u16),
    Damaged,
}

pub(crate) async fn read(disk: &dyn Disk, path: &str) -> tributary_disk::Result<Found> {
    let Some(text) = disk.read(path).await? else { return Ok(Found::Nothing) };
    let number = str::from_utf8(&text).ok().and_then(|text| text.split(' ').next()?.parse().ok());
    Ok(match number {
        Some(number) if line(number) == text => Found::Number(number),
        _ => Found::Damaged,
    })
}

pub(crate) async fn write(disk: &dyn Disk, path: &str, number: u16) -> tributary_disk::Result<()> {
    disk.replace(path, Bytes::from(line(number))).await
}

fn line(number: u16) -> String {
    format!("{number} {:016x}\n", xxh3_64(&number.to_le_bytes()))
}

#[cfg(test)]
mod tests {
    use tributary_disk::Files;
    use tributary_disk::memory::MemoryDisk;

    use super::*;

    #[tokio::test]
    async fn a_flipped_bit_makes_no_other_number() {
        let disk = MemoryDisk::new();
        assert_eq!(read(&disk, "file").await.unwrap(), Found::Nothing);
        write(&disk, "file", 16).await.unwrap();
        assert_eq!(read(&disk, "file").await.unwrap(), Found::Number(16));
        let sound = disk.read("file").await.unwrap().unwrap();
        for bit in 0..sound.len() * 8 {
            let mut bytes = sound.to_vec();
            bytes[bit / 8] ^= 1 << (bit % 8);
            disk.replace("file", bytes.into()).await.unwrap();
            assert_eq!(read(&disk, "file").await.unwrap(), Found::Damaged, "bit {bit}");
        }
    }
}
