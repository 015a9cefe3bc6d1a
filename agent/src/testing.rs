//! Test values for this crate.

use std::time::Duration;

use pontoon_model::{AppName, Assignment, BlobRef, Digest, HostName, MemoryBytes, ServoId, ServoSpec};

pub(crate) fn spec(id: u64) -> ServoSpec {
    let bundle = BlobRef { digest: Digest::of(b"bundle"), size: MemoryBytes(6) };
    let spec = ServoSpec::new(ServoId(id), AppName::new("guestbook").unwrap(), bundle, "true");
    ServoSpec { grace: Duration::from_secs(7), ..spec }
}

pub(crate) fn assignment(servos: Vec<ServoSpec>) -> Assignment {
    Assignment {
        host: HostName::new("h1").unwrap(),
        generation: 1,
        servos,
        builds: Vec::new(),
        level: pontoon_model::NEWEST_LEVEL,
        mirrors: Default::default(),
    }
}

/// The format of golden files.
pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>() + "\n"
}
