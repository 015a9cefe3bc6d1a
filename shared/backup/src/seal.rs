//! Encrypts backups with a passphrase, in the age format, so that `age --decrypt` can open them too.

use std::fs;
use std::io::{self, Read, Write};
use std::path::Path;

pub use age::secrecy::SecretString;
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
    #[error("the passphrase is wrong for this file; nothing was changed")]
    Passphrase,
    #[error("this file is not a backup encrypted by `pontoon backup` ({why}); nothing was changed")]
    Foreign { why: String },
    #[error("the file cannot be read")]
    Read(#[source] io::Error),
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
    let foreign = |error: DecryptError| match error {
        DecryptError::Io(error) if error.kind() != io::ErrorKind::UnexpectedEof => OpenError::Read(error),
        other => OpenError::Foreign { why: other.to_string() },
    };
    let decryptor = Decryptor::new_buffered(io::BufReader::new(file)).map_err(foreign)?;
    let mut identity = scrypt::Identity::new(passphrase);
    identity.set_max_work_factor(MOST_WORK);
    decryptor.decrypt(std::iter::once(&identity as _)).map_err(|error| match error {
        DecryptError::DecryptionFailed | DecryptError::KeyDecryptionFailed => OpenError::Passphrase,
        other => foreign(other),
    })
}
