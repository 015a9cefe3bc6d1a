//! Encrypts backups with a passphrase, in the age format, so that `age --decrypt` can open them too.

use std::fs;
use std::io::{self, Read, Write};
use std::path::Path;

pub use age::secrecy::{ExposeSecret, SecretString};
use age::stream::StreamWriter;
use age::{DecryptError, Decryptor, Encryptor, scrypt};

/// scrypt work factor: 2^18 rounds in 256 MiB, about a second. Fixed, as a file from a fast machine must open on a slow
/// one.
const WORK: u8 = 18;
/// For a random key: nobody can guess that, however fast they try, and small controllers lack the memory.
const LITTLE_WORK: u8 = 10;
/// Highest accepted work factor, for files from other programs: about 16 seconds.
const MOST_WORK: u8 = 22;

/// Why a file cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("the passphrase is wrong for this file, or its first lines are damaged; nothing was changed")]
    Passphrase,
    #[error("this file is not a backup encrypted by `pontoon backup` ({why}); nothing was changed")]
    Foreign { why: String },
    #[error("the file cannot be read")]
    Read(#[source] io::Error),
}

/// age's own messages speak of keys and identities, which a backup does not have.
impl From<DecryptError> for OpenError {
    fn from(error: DecryptError) -> Self {
        let why = match error {
            DecryptError::DecryptionFailed | DecryptError::KeyDecryptionFailed => return Self::Passphrase,
            DecryptError::Io(error) if error.kind() != io::ErrorKind::UnexpectedEof => return Self::Read(error),
            DecryptError::Io(_) => "it ends within its header".into(),
            DecryptError::InvalidHeader => "it has no valid age header".into(),
            DecryptError::InvalidMac => "its header was changed or is damaged".into(),
            DecryptError::UnknownFormat => "it has a newer version of the age format".into(),
            DecryptError::NoMatchingKeys => "it is encrypted to a key, not with a passphrase".into(),
            DecryptError::ExcessiveWork { required, .. } => {
                format!("its passphrase takes 2^{required} rounds of scrypt, and the limit is 2^{MOST_WORK}")
            }
            other => other.to_string(),
        };
        Self::Foreign { why }
    }
}

/// Encrypts everything that is written to `output`. The caller must call `finish` at the end.
pub fn seal<W: Write>(output: W, passphrase: SecretString) -> io::Result<StreamWriter<W>> {
    seal_with(output, passphrase, WORK)
}

/// Like [`seal`], with a passphrase that has at least 128 random bits.
pub fn seal_with_random<W: Write>(output: W, passphrase: SecretString) -> io::Result<StreamWriter<W>> {
    seal_with(output, passphrase, LITTLE_WORK)
}

fn seal_with<W: Write>(output: W, passphrase: SecretString, work: u8) -> io::Result<StreamWriter<W>> {
    let mut recipient = scrypt::Recipient::new(passphrase);
    recipient.set_work_factor(work);
    let encryptor = Encryptor::with_recipients(std::iter::once(&recipient as _)).map_err(io::Error::other)?;
    encryptor.wrap_output(output)
}

/// Decrypts the file at `path`.
pub fn open(path: &Path, passphrase: SecretString) -> Result<impl Read + use<>, OpenError> {
    open_from(fs::File::open(path).map_err(OpenError::Read)?, passphrase)
}

/// Decrypts `file`. Each chunk of 64 KiB is authenticated before it is returned, and a truncated file is detected.
pub fn open_from<R: Read>(file: R, passphrase: SecretString) -> Result<impl Read, OpenError> {
    let decryptor = Decryptor::new_buffered(io::BufReader::new(file))?;
    let mut identity = scrypt::Identity::new(passphrase);
    identity.set_max_work_factor(MOST_WORK);
    Ok(decryptor.decrypt(std::iter::once(&identity as _))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_file_that_cannot_be_opened_has_its_reason() {
        let sealed = seal_with_random(Vec::new(), "right".into()).unwrap().finish().unwrap();
        let changed = |from: &str, to: &str| {
            let at = sealed.windows(from.len()).position(|part| part == from.as_bytes()).unwrap();
            [&sealed[..at], to.as_bytes(), &sealed[at + from.len()..]].concat()
        };
        for (file, passphrase, reason) in [
            (sealed.clone(), "wrong", "the passphrase is wrong"),
            (b"some text that is long enough to be a header\n".to_vec(), "right", "it has no valid age header"),
            (sealed[..30].to_vec(), "right", "it ends within its header"),
            (changed("/v1", "/v9"), "right", "a newer version of the age format"),
            (changed(" 10\n", " 40\n"), "right", "2^40 rounds"),
            (changed("-> scrypt", "-> X25519"), "right", "encrypted to a key"),
        ] {
            let error = open_from(&file[..], passphrase.into()).err().expect(reason).to_string();
            assert!(error.contains(reason), "not {reason:?}: {error}");
        }
    }
}
