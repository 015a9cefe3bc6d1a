//! Reads files and streams that a user has named as a whole, with a limit on their size.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use pontoon_kit::text;

/// For certificates and keys, in bytes: the limit of the REST API for one request. The bundle of all authorities of an
/// operating system has a quarter of it.
pub(crate) const MOST_PEM: u64 = 1024 * 1024;
/// For a role's configuration: a thousand times its usual size.
#[cfg(feature = "server")]
pub(crate) const MOST_TOML: u64 = 1024 * 1024;
/// For a token or a passphrase. Not less, as only the first line of the file counts, and any existing file may be used.
pub(crate) const MOST_SECRET: u64 = 1024 * 1024;
/// For environment variables: several times what an app may have.
pub(crate) const MOST_ENV: u64 = 1024 * 1024;

/// Reads the text of the file at `path`, which may have at most `most` bytes.
pub(crate) fn read(path: &Path, most: u64) -> io::Result<String> {
    let file = File::open(path)?;
    let too_long =
        |length: String| io::Error::other(format!("it has {length} bytes; the limit is {most}: is it the right file?"));
    let metadata = file.metadata()?;
    if metadata.is_file() && metadata.len() > most {
        return Err(too_long(metadata.len().to_string()));
    }
    read_from(file, most)?.ok_or_else(|| too_long(format!("more than {most}")))
}

/// Reads the text of the file at `path`, or of standard input if `path` is `-`.
pub(crate) fn read_or_stdin(path: &Path, most: u64) -> io::Result<String> {
    if path != Path::new("-") {
        return read(path, most);
    }
    let too_long = || io::Error::other(format!("it has more than {most} bytes: is it the right input?"));
    read_from(io::stdin(), most)?.ok_or_else(too_long)
}

/// Reads `from` to its end; `None` if it has more than `most` bytes. Pipes, devices and growing files have no length
/// that could be checked first.
pub(crate) fn read_from(from: impl Read, most: u64) -> io::Result<Option<String>> {
    let mut bytes = Vec::new();
    from.take(most + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > most {
        return Ok(None);
    }
    text::decode(&bytes).map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_only_up_to_the_limit() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        let has = |bytes: u64| File::create(&path).unwrap().set_len(bytes).unwrap();
        has(10);
        assert_eq!(read(&path, 10).unwrap(), "\0".repeat(10));
        // A sparse file of 1 TiB, which no machine reads whole.
        has(1 << 40);
        let error = read(&path, 10).unwrap_err().to_string();
        assert!(error.starts_with("it has 1099511627776 bytes; the limit is 10"), "{error}");
        let error = read(Path::new("/dev/zero"), 10).unwrap_err().to_string();
        assert!(error.starts_with("it has more than 10 bytes; the limit is 10"), "{error}");
        std::fs::write(&path, b"\xff").unwrap();
        assert_eq!(read(&path, 10).unwrap_err().kind(), io::ErrorKind::InvalidData);
        assert_eq!(read(&folder.path().join("none"), 10).unwrap_err().kind(), io::ErrorKind::NotFound);
    }
}
