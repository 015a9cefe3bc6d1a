//! How far a copy has applied its stream. The file is written after each change and never synced, so it counts only
//! until the host boots again.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use crate::host::boot_id;

pub(in crate::data::volumes) struct PositionFile {
    file: File,
    /// Names the boot and the stream. The position follows in eight bytes, all set if it is unknown.
    prefix: Vec<u8>,
}

impl PositionFile {
    pub(super) fn open(path: &Path, stream: u64) -> io::Result<Self> {
        let file = File::options().read(true).write(true).create(true).truncate(false).open(path)?;
        Ok(Self { file, prefix: [boot_id()?.as_bytes(), &stream.to_be_bytes()[..]].concat() })
    }

    pub(super) fn read(&self) -> io::Result<Option<u64>> {
        let mut bytes = [0; 128];
        let length = self.file.read_at(&mut bytes, 0)?;
        let position = bytes[..length].strip_prefix(&self.prefix[..]).and_then(<[u8]>::first_chunk);
        Ok(position.map(|position| u64::from_be_bytes(*position)).filter(|position| *position != u64::MAX))
    }

    pub(in crate::data::volumes) fn write(&self, position: Option<u64>) -> io::Result<()> {
        self.file.write_all_at(&[&self.prefix[..], &position.unwrap_or(u64::MAX).to_be_bytes()].concat(), 0)
    }
}
