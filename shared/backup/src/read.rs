//! Reads and verifies a backup, entry by entry. It is only valid once its end was reached and checked.

use std::io::{self, Read};
use std::str;

use data_encoding::HEXLOWER;
use pontoon_kit::SealKey;
use pontoon_model::wire::{Envelope, HEADER_LEN, MAX_PAYLOAD, Wire, WireError, decode_envelope};
use pontoon_model::{BlobRef, Digest, MemoryBytes, SealingKey};
use serde::de::DeserializeOwned;
use sha2::{Digest as _, Sha256};

use crate::entry::{BUNDLES, END, KEYS, LIST, MANIFEST, STATE};
use crate::{BLOCK, End, FORMAT, Listed, Manifest, ReadError};

/// Largest entry except bundles. A part of the state may exceed its usual size by one record, and a list may have millions of
/// bundles.
const MAX_ENTRY: u64 = 1024 * 1024 * 1024;

/// The content of a backup, without its bundles.
#[derive(Debug)]
pub struct Contents {
    pub manifest: Manifest,
    /// The rows of the state, each in its envelope. Their checksums were verified.
    pub records: Vec<Vec<u8>>,
    /// The sealing keys of values in the state.
    pub keys: Vec<SealKey>,
    /// The sources and bundles that the state refers to.
    pub listed: Vec<Listed>,
    pub end: End,
}

/// Stores one bundle from a reader.
pub type Keep<'k> = dyn FnMut(BlobRef, &mut dyn Read) -> Result<(), ReadError> + 'k;

/// Reads a whole backup without storing its bundles.
pub fn verify(input: impl Read) -> Result<Contents, ReadError> {
    read(input, &mut |_, bundle| {
        io::copy(bundle, &mut io::sink()).map_err(read_error)?;
        Ok(())
    })
}

/// Reads a whole backup, and passes each bundle to `keep`. That happens before the end of the backup was checked.
pub fn read(input: impl Read, keep: &mut Keep<'_>) -> Result<Contents, ReadError> {
    let mut input = Input { inner: input, hasher: Sha256::new() };
    let (name, size) = input.read_header()?;
    if name != MANIFEST {
        return Err(ReadError::Foreign { why: format!("it begins with {name:?}") });
    }
    let manifest = manifest(&input.read_entry(size)?)?;
    let (mut records, mut keys, mut listed, mut bundles) = (Vec::new(), Vec::new(), Vec::new(), 0);
    loop {
        let before = Digest(input.hasher.clone().finalize().into());
        let (name, size) = input.read_header()?;
        if name.starts_with(STATE) {
            split_records(&input.read_entry(size)?, &mut records)?;
        } else if name == KEYS {
            keys = read_keys(&input.read_entry(size)?)?;
        } else if name == LIST {
            listed = json(&input.read_entry(size)?)?;
        } else if let Some(digest) = name.strip_prefix(BUNDLES) {
            let digest = digest.parse().map_err(|_| ReadError::damaged(format!("{name} is not a bundle")))?;
            input.read_bundle(BlobRef { digest, size: MemoryBytes(size) }, keep)?;
            bundles += 1;
        } else if name == END {
            let end: End = json(&input.read_entry(size)?)?;
            input.finish()?;
            let (found, said) = ((records.len() as u64, bundles, before), (end.records, end.bundles, end.sha256));
            if found != said {
                return Err(ReadError::damaged("its trailer does not match its contents"));
            }
            check_keys(&records, &keys)?;
            return Ok(Contents { manifest, records, keys, listed, end });
        } else {
            return Err(ReadError::damaged(format!("{name:?} is an unexpected entry")));
        }
    }
}

fn manifest(bytes: &[u8]) -> Result<Manifest, ReadError> {
    // Check the format first, because later ones may have other fields.
    let value: serde_json::Value = json(bytes)?;
    let format = value["format"].as_u64();
    let format = format.ok_or_else(|| ReadError::Foreign { why: "its manifest names no format".into() })?;
    if format > FORMAT.into() {
        let version = value["version"].as_str().unwrap_or("unknown").to_owned();
        return Err(ReadError::TooNew { format, version });
    }
    json(bytes)
}

fn read_keys(bytes: &[u8]) -> Result<Vec<SealKey>, ReadError> {
    let texts: Vec<String> = json(bytes)?;
    let key = |text: &String| Some(SealKey::from_bytes(HEXLOWER.decode(text.as_bytes()).ok()?.try_into().ok()?));
    texts.iter().map(|text| key(text).ok_or_else(|| ReadError::damaged("one of its keys is not valid"))).collect()
}

/// Fails if a sealing key is missing. Such a backup is worthless, and the user should learn that while the cluster still exists.
fn check_keys(records: &[Vec<u8>], keys: &[SealKey]) -> Result<(), ReadError> {
    for record in records {
        let (envelope, _) = Envelope::read(record).map_err(ReadError::State)?;
        if envelope.kind != SealingKey::KIND {
            continue;
        }
        let row: SealingKey = decode_envelope(&envelope).map_err(ReadError::State)?;
        if !keys.iter().any(|key| key.id() == row.id.0) {
            return Err(ReadError::Keys(format!("{} is missing", row.id)));
        }
    }
    Ok(())
}

fn json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ReadError> {
    serde_json::from_slice(bytes).map_err(|error| ReadError::damaged(error.to_string()))
}

/// Splits one part of the state into records. [`check_keys`] verifies their checksums at the end.
fn split_records(mut part: &[u8], records: &mut Vec<Vec<u8>>) -> Result<(), ReadError> {
    let cut = || ReadError::State(WireError::Malformed("cut short"));
    while !part.is_empty() {
        let header = part.first_chunk::<HEADER_LEN>().ok_or_else(cut)?;
        let len = u32::from_le_bytes([header[5], header[6], header[7], header[8]]) as usize;
        if len > MAX_PAYLOAD {
            return Err(ReadError::State(WireError::TooLarge { len }));
        }
        let (record, rest) = part.split_at_checked(HEADER_LEN + len).ok_or_else(cut)?;
        records.push(record.to_vec());
        part = rest;
    }
    Ok(())
}

/// Converts an error of the disk, the decryption or the tar archive.
fn read_error(error: io::Error) -> ReadError {
    match error.kind() {
        io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidData => ReadError::damaged(error.to_string()),
        _ => ReadError::Read(error),
    }
}

struct Input<R> {
    inner: R,
    hasher: Sha256,
}

impl<R: Read> Input<R> {
    fn read_hashed(&mut self, bytes: &mut [u8]) -> Result<(), ReadError> {
        self.inner.read_exact(bytes).map_err(read_error)?;
        self.hasher.update(bytes);
        Ok(())
    }

    /// Reads the header of the next entry; returns its name and length.
    fn read_header(&mut self) -> Result<(String, u64), ReadError> {
        let mut block = [0; BLOCK];
        self.read_hashed(&mut block)?;
        let header = tar::Header::from_byte_slice(&block);
        // The sum of all bytes, with those of the checksum field itself counted as spaces.
        let sum: u32 = block
            .iter()
            .enumerate()
            .map(|(at, byte)| if (148..156).contains(&at) { 32 } else { u32::from(*byte) })
            .sum();
        let foreign = |why: &str| ReadError::Foreign { why: why.to_owned() };
        if header.cksum().map_err(|_| foreign("it is not a tar archive"))? != sum {
            return Err(foreign("the checksum of an entry's header is wrong"));
        }
        let size = header.size().map_err(read_error)?;
        let path = header.path_bytes();
        let name = str::from_utf8(&path).map_err(|_| foreign("the name of an entry is not valid text"))?;
        Ok((name.to_owned(), size))
    }

    fn skip_padding(&mut self, size: u64) -> Result<(), ReadError> {
        let over = (size % BLOCK as u64) as usize;
        let mut rest = [0; BLOCK];
        if over > 0 {
            self.read_hashed(&mut rest[over..])?;
        }
        match rest.iter().all(|byte| *byte == 0) {
            true => Ok(()),
            false => Err(ReadError::damaged("there are unexpected bytes between two entries")),
        }
    }

    /// Reads a whole entry into memory.
    fn read_entry(&mut self, size: u64) -> Result<Vec<u8>, ReadError> {
        if size > MAX_ENTRY {
            return Err(ReadError::damaged(format!("an entry has {size} bytes")));
        }
        // Do not allocate `size` in advance: it may be wrong.
        let mut bytes = Vec::new();
        self.inner.by_ref().take(size).read_to_end(&mut bytes).map_err(read_error)?;
        if bytes.len() as u64 != size {
            return Err(ReadError::damaged("it ends in the middle of an entry"));
        }
        self.hasher.update(&bytes);
        self.skip_padding(size)?;
        Ok(bytes)
    }

    fn read_bundle(&mut self, blob: BlobRef, keep: &mut Keep<'_>) -> Result<(), ReadError> {
        if blob.size > BlobRef::MAX_SIZE {
            return Err(ReadError::damaged(format!("bundle {} has {}", blob.digest.short(), blob.size)));
        }
        let mut body = Body { left: blob.size.0, hasher: Sha256::new(), input: self };
        keep(blob, &mut body)?;
        let (left, found) = (body.left, Digest(body.hasher.finalize().into()));
        if left > 0 || found != blob.digest {
            return Err(ReadError::damaged(format!("bundle {} does not match its checksum", blob.digest.short())));
        }
        self.skip_padding(blob.size.0)
    }

    /// Checks the end of the archive: two blocks of zeros. This also makes the decryption verify its last chunk.
    fn finish(&mut self) -> Result<(), ReadError> {
        let mut rest = Vec::new();
        self.inner.by_ref().take(4 * BLOCK as u64).read_to_end(&mut rest).map_err(read_error)?;
        match rest.len() == 2 * BLOCK && rest.iter().all(|byte| *byte == 0) {
            true => Ok(()),
            false => Err(ReadError::damaged("the end of the archive is not valid")),
        }
    }
}

/// Reads the bytes of one bundle.
struct Body<'i, R> {
    left: u64,
    hasher: Sha256,
    input: &'i mut Input<R>,
}

impl<R: Read> Read for Body<'_, R> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let most = usize::try_from(self.left).unwrap_or(usize::MAX).min(bytes.len());
        let read = self.input.inner.read(&mut bytes[..most])?;
        if read == 0 && most > 0 {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "it ends in the middle of a bundle"));
        }
        self.left -= read as u64;
        self.hasher.update(&bytes[..read]);
        self.input.hasher.update(&bytes[..read]);
        Ok(read)
    }
}
