//! Authenticated encryption of short values at rest. Each value is bound to its place, so that it cannot be swapped with another.

use std::path::Path;
use std::{fmt, io};

use chacha20poly1305::aead::{Aead, KeyInit, Payload};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};
use sha2::{Digest, Sha256};

use crate::file::{self, Private};

/// Length of a key in bytes.
const KEY: usize = 32;
/// The file of a machine's own key, in the folder of its certificate.
const OWN: &str = "data.key";
/// Length of a nonce in bytes. 24 random bytes never repeat, so no counter is needed.
const NONCE: usize = 24;

/// A key for XChaCha20-Poly1305.
#[derive(Clone, PartialEq, Eq)]
pub struct SealKey([u8; KEY]);

/// The key, the value or its context is not the right one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("it cannot be decrypted: it is damaged, or was moved from another place")]
pub struct UnsealError;

impl fmt::Debug for SealKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SealKey([hidden])")
    }
}

impl SealKey {
    pub fn generate() -> Self {
        Self(rand::random())
    }

    /// Loads the key with which a machine seals its own data. It is in `tls_dir`, so that a copy of the data folder alone reveals
    /// nothing. If there is none, a new one is created, and everything sealed before is lost.
    pub fn of_machine(tls_dir: &Path) -> io::Result<Self> {
        let path = tls_dir.join(OWN);
        let path_error = |why: &str| io::Error::other(format!("{}: {why}", path.display()));
        match file::read_private(&path).map_err(|error| path_error(&error.to_string()))? {
            Private::Bytes(bytes) => match bytes.try_into() {
                Ok(bytes) => Ok(Self(bytes)),
                Err(_) => Err(path_error("it holds no key; remove it, and this machine fetches its data again")),
            },
            Private::Exposed => Err(path_error("it is readable by other users: run `chmod 600` on it")),
            Private::Absent => {
                let key = Self::generate();
                file::replace(&path, &key.0, 0o600).map_err(|error| path_error(&error.to_string()))?;
                Ok(key)
            }
        }
    }

    pub fn from_bytes(bytes: [u8; KEY]) -> Self {
        Self(bytes)
    }

    /// The raw key. Store it only where nobody else can read it.
    pub fn bytes(&self) -> &[u8; KEY] {
        &self.0
    }

    /// Identifies the key without revealing it: the beginning of its sha256.
    pub fn id(&self) -> u64 {
        let hash: [u8; 32] = Sha256::digest(self.0).into();
        u64::from_be_bytes(hash[..8].try_into().expect("eight bytes"))
    }

    /// Encrypts `value`; returns nonce, ciphertext and tag. The same `context` is needed to open it.
    pub fn seal(&self, context: &[u8], value: &[u8]) -> Vec<u8> {
        let nonce: [u8; NONCE] = rand::random();
        let payload = Payload { msg: value, aad: context };
        let sealed = self.cipher().encrypt(&XNonce::from(nonce), payload).expect("far below 256 GiB");
        [&nonce[..], &sealed].concat()
    }

    pub fn open(&self, context: &[u8], sealed: &[u8]) -> Result<Vec<u8>, UnsealError> {
        let (nonce, rest) = sealed.split_first_chunk::<NONCE>().ok_or(UnsealError)?;
        let payload = Payload { msg: rest, aad: context };
        self.cipher().decrypt(&XNonce::from(*nonce), payload).map_err(|_| UnsealError)
    }

    fn cipher(&self) -> XChaCha20Poly1305 {
        XChaCha20Poly1305::new((&self.0).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_opens_with_its_key_in_its_place_and_nowhere_else() {
        let (key, other) = (SealKey::generate(), SealKey::generate());
        let sealed = key.seal(b"here", b"hush");
        assert_eq!(key.open(b"here", &sealed).unwrap(), b"hush");
        assert_eq!(sealed.len(), NONCE + 4 + 16);
        assert!(!sealed.windows(4).any(|part| part == b"hush"));
        assert_ne!(key.seal(b"here", b"hush"), sealed, "the same value is not seen to be the same");
        assert_eq!(key.open(b"there", &sealed), Err(UnsealError));
        assert_eq!(other.open(b"here", &sealed), Err(UnsealError));
        for at in 0..sealed.len() {
            let mut damaged = sealed.clone();
            damaged[at] ^= 1;
            assert_eq!(key.open(b"here", &damaged), Err(UnsealError), "byte {at}");
            assert_eq!(key.open(b"here", &sealed[..at]), Err(UnsealError), "cut to {at}");
        }
    }

    #[test]
    fn a_machine_has_one_key_which_nobody_else_reads() {
        use std::os::unix::fs::PermissionsExt;
        let folder = tempfile::tempdir().unwrap();
        let key = SealKey::of_machine(folder.path()).unwrap();
        assert_eq!(SealKey::of_machine(folder.path()).unwrap(), key);
        let path = folder.path().join(OWN);
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o640)).unwrap();
        assert!(SealKey::of_machine(folder.path()).unwrap_err().to_string().contains("chmod 600"));
        std::fs::remove_file(&path).unwrap();
        assert_ne!(SealKey::of_machine(folder.path()).unwrap(), key);
        file::replace(&path, b"short", 0o600).unwrap();
        assert!(SealKey::of_machine(folder.path()).unwrap_err().to_string().contains("holds no key"));
    }

    /// Every later version must open what is on users' disks. This is the first test vector of draft-irtf-cfrg-xchacha, A.3.1.
    #[test]
    fn it_is_xchacha20_poly1305() {
        let hex = |text: &str| -> Vec<u8> {
            (0..text.len() / 2).map(|at| u8::from_str_radix(&text[at * 2..at * 2 + 2], 16).unwrap()).collect()
        };
        let key = SealKey::from_bytes(std::array::from_fn(|at| 0x80 + at as u8));
        let sealed = hex("404142434445464748494a4b4c4d4e4f5051525354555657\
             bd6d179d3e83d43b9576579493c0e939572a1700252bfaccbed2902c21396cbb731c7f1b0b4aa6440bf3a82f4eda7e39ae64c6708c54c216cb\
             96b72e1213b4522f8c9ba40db5d945b11b69b982c1bb9e3f3fac2bc369488f76b2383565d3fff921f9664c97637da9768812f615c68b13b52e\
             c0875924c1c7987947deafd8780acf49");
        let opened = key.open(&hex("50515253c0c1c2c3c4c5c6c7"), &sealed).unwrap();
        assert!(opened.starts_with(b"Ladies and Gentlemen of the class of '99"));
        assert_eq!(key.id(), SealKey::from_bytes(*key.bytes()).id());
    }
}
