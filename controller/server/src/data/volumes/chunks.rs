//! Chunks of the WAL archive as they are stored: a header, and then the output of `backup.sh chunk`, compressed. The header is a
//! skippable frame of zstd, so that `zstd -d` opens a chunk.

use std::io;

use bytes::Bytes;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use pontoon_core::State;
use pontoon_model::{AppName, ArchivePosition, ChunkHeader, ChunkSeries, Location, Place, Timestamp, WalHistory, wire};
use tokio::io::AsyncReadExt;
use tokio_util::io::{ReaderStream, StreamReader};
use zstd::stream::raw::{Decoder, Operation};

use super::Copier;
use super::streams::{Data, storage_folder_of};

/// RFC 8878, section 3.1.2.
const SKIPPABLE_FRAME: u32 = 0x184D_2A50;
const MAX_HEADER: u32 = 1024;
/// Most chunks are small, so a restore mostly waits for round trips.
const OPENED_AT_ONCE: usize = 4;
const BUFFER: usize = 64 * 1024;

pub(super) fn location(state: &State, app: &AppName, series: &ChunkSeries, number: u64) -> Location {
    let path = match series.place {
        Place::Host(_) => format!("{app}/{}.{}.{number}", Location::WAL, series.id),
        Place::Storage(_) => {
            format!("{}/wal/{}-{number:010}.zst.age", storage_folder_of(state, &series.writer, app), series.id)
        }
    };
    Location { place: series.place.clone(), path }
}

pub(super) fn with_header(header: &ChunkHeader, content: Data) -> io::Result<Data> {
    let header = wire::encode(header).map_err(io::Error::other)?;
    let frame = [&SKIPPABLE_FRAME.to_le_bytes()[..], &(header.len() as u32).to_le_bytes(), &header].concat();
    Ok(stream::iter([Ok(frame.into())]).chain(content).boxed())
}

/// The content ends with an error unless it is complete, and matches its checksum.
async fn split(stored: Data) -> io::Result<(ChunkHeader, Data)> {
    let mut stored = StreamReader::new(stored);
    let ended = |error: io::Error| if error.kind() == io::ErrorKind::UnexpectedEof { damaged() } else { error };
    let (magic, length) = (stored.read_u32_le().await.map_err(ended)?, stored.read_u32_le().await.map_err(ended)?);
    if magic != SKIPPABLE_FRAME || length > MAX_HEADER {
        return Err(damaged());
    }
    let mut header = vec![0; length as usize];
    stored.read_exact(&mut header).await.map_err(ended)?;
    let start = (ReaderStream::with_capacity(stored, BUFFER), Decoder::new()?, false);
    let content = stream::try_unfold(start, |(mut content, mut decoder, is_complete)| async move {
        let Some(bytes) = content.try_next().await? else { return if is_complete { Ok(None) } else { Err(damaged()) } };
        let is_complete = ends_frame(&mut decoder, &bytes).map_err(|_| damaged())?;
        Ok(Some((bytes, (content, decoder, is_complete))))
    });
    Ok((wire::decode(&header).map_err(|_| damaged())?, content.boxed()))
}

fn ends_frame(decoder: &mut Decoder<'_>, mut bytes: &[u8]) -> io::Result<bool> {
    let mut discarded = vec![0; BUFFER];
    loop {
        let status = decoder.run_on_buffers(bytes, &mut discarded)?;
        bytes = &bytes[status.bytes_read..];
        if bytes.is_empty() && (status.remaining == 0 || status.bytes_written < BUFFER) {
            return Ok(status.remaining == 0);
        }
    }
}

fn damaged() -> io::Error {
    io::Error::other("it is damaged")
}

/// What a restore has read so far.
#[derive(Default, Clone, Copy)]
struct Progress {
    end: Option<ArchivePosition>,
    at: Option<Timestamp>,
}

impl Progress {
    fn explain(self, Location { place, path }: &Location, error: &io::Error) -> io::Error {
        let earlier = match self.at {
            Some(at) => format!("; times up to {} do not need it", pontoon_kit::clock::rfc3339(at.0 / 1000)),
            None => "; the base backup by itself does not need it".to_owned(),
        };
        io::Error::new(error.kind(), format!("cannot read the archived WAL {path} from {place}: {error}{earlier}"))
    }
}

impl Copier {
    pub(super) async fn chunk_header(&self, location: &Location) -> io::Result<ChunkHeader> {
        Ok(split(self.open(location).await?).await?.0)
    }

    /// The content of the chunks from number `first` on, until one has every commit from before `time`.
    pub(super) fn read_chunks(
        &self,
        state: &State,
        app: &AppName,
        history: &WalHistory,
        first: u64,
        time: Option<Timestamp>,
    ) -> io::Result<Data> {
        let locate = |number: u64| {
            let series = history.series.iter().find(|series| (series.start..series.end).contains(&number));
            let series =
                series.ok_or_else(|| io::Error::other(format!("chunk {number} of the WAL archive was deleted")))?;
            Ok(location(state, app, series, number))
        };
        let (locations, copier) =
            ((first..history.next_chunk).map(locate).collect::<io::Result<Vec<_>>>()?, self.clone());
        let opened = stream::iter(locations).map(move |location| {
            let copier = copier.clone();
            async move { (copier.open(&location).await, location) }
        });
        Ok(join(opened.buffered(OPENED_AT_ONCE).boxed(), time))
    }
}

fn join(opened: stream::BoxStream<'static, (io::Result<Data>, Location)>, time: Option<Timestamp>) -> Data {
    let chunks = stream::try_unfold((opened, Progress::default()), move |(mut opened, before)| async move {
        if before.at.zip(time).is_some_and(|(at, time)| at >= time) {
            return Ok(None);
        }
        let Some((stored, location)) = opened.next().await else { return Ok(None) };
        let explain = move |error: io::Error| before.explain(&location, &error);
        let (header, content) = split(stored.map_err(&explain)?).await.map_err(&explain)?;
        if before.end.is_some_and(|end| end != header.from) {
            return Err(explain(io::Error::other("it does not continue the chunk before it")));
        }
        Ok(Some((content.map_err(explain), (opened, Progress { end: Some(header.to), at: Some(header.at) }))))
    });
    chunks.try_flatten().boxed()
}

/// A line of text as a part of a compressed stream.
pub(super) fn line(text: &str) -> io::Result<Data> {
    let frame = zstd::encode_all(format!("{text}\n").as_bytes(), 1)?;
    Ok(stream::iter([Ok(Bytes::from(frame))]).boxed())
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::sync::Arc;

    use pontoon_backup::seal::SecretString;

    use super::*;
    use crate::data::backup::LimitedSshd;

    /// Chunk `number` ends at second `number + 1`, and has its number 100,000 times.
    async fn stored(number: u64) -> Vec<u8> {
        chunk(number, &number.to_string().repeat(100_000)).try_collect::<Vec<_>>().await.unwrap().concat()
    }

    fn chunk(number: u64, content: &str) -> Data {
        let position = |lsn| ArchivePosition { system: 1, timeline: 1, lsn };
        let header =
            ChunkHeader { at: Timestamp((number + 1) * 1000), from: position(number), to: position(number + 1) };
        let mut encoder = zstd::Encoder::new(Vec::new(), 1).unwrap();
        encoder.include_checksum(true).unwrap();
        encoder.write_all(content.as_bytes()).unwrap();
        let content = stream::iter([Ok(encoder.finish().unwrap().into())]).boxed();
        with_header(&header, content).unwrap()
    }

    /// The numbers of the chunks that a restore gets.
    async fn read(chunks: &[&[u8]], time: Option<u64>) -> Result<String, String> {
        let open = |bytes: &&[u8]| {
            let parts: Vec<_> = bytes.chunks(7).map(|part| Ok(Bytes::copy_from_slice(part))).collect();
            (Ok(stream::iter(parts).boxed()), Location::on(&"a".parse().unwrap(), "p".into()))
        };
        let joined = join(stream::iter(chunks.iter().map(open).collect::<Vec<_>>()).boxed(), time.map(Timestamp));
        let parts: Vec<Bytes> = joined.try_collect().await.map_err(|error| error.to_string())?;
        Ok(zstd::decode_all(&parts.concat()[..]).unwrap().into_iter().step_by(100_000).map(char::from).collect())
    }

    #[tokio::test]
    async fn a_restore_reads_only_the_chunks_that_it_needs() {
        let (first, second) = (stored(0).await, stored(1).await);
        assert_eq!(read(&[&first, &second], None).await.unwrap(), "01");
        assert_eq!(read(&[&first, &second, b"damaged"], Some(1001)).await.unwrap(), "01");
        assert_eq!(read(&[&first, &second], Some(1000)).await.unwrap(), "0");
        assert_eq!(zstd::decode_all(&first[..]).unwrap().len(), 100_000, "zstd skips the header");
    }

    #[tokio::test]
    async fn two_thousand_chunks_are_restored_from_an_sshd_that_limits_logins() {
        const CHUNKS: u64 = 2_000;
        let (server, passphrase) = (Arc::new(LimitedSshd::start()), SecretString::from("secret".to_owned()));
        let content = |number: u64| format!("commit {number}\n").repeat(1_000);
        for number in 0..CHUNKS {
            let data = chunk(number, &content(number));
            server.target().write(&format!("wal/{number}"), data, 0, passphrase.clone()).await.unwrap();
        }
        // Like `Copier::open`, which opens the target anew for each.
        let opened = stream::iter(0..CHUNKS).map(move |number| {
            let (target, passphrase, path) = (server.target(), passphrase.clone(), format!("wal/{number}"));
            async move {
                let data = target.decrypted(&path, passphrase).await.map(StreamExt::boxed).map_err(io::Error::from);
                (data, Location { place: Place::Storage("sftp".into()), path })
            }
        });
        let parts: Vec<Bytes> = join(opened.buffered(OPENED_AT_ONCE).boxed(), None).try_collect().await.unwrap();
        let restored = zstd::decode_all(&parts.concat()[..]).unwrap();
        assert!(restored == String::from_iter((0..CHUNKS).map(content)).as_bytes());
    }

    #[tokio::test]
    async fn a_truncated_changed_or_misplaced_chunk_is_named() {
        let (first, second) = (stored(0).await, stored(1).await);
        for length in 0..second.len() {
            let error = read(&[&first, &second[..length]], None).await.unwrap_err();
            assert!(error.contains("p from a: it is damaged; times up to 1970-01-01T00:00:01Z"), "{length}: {error}");
        }
        for at in [0, 30, second.len() - 1] {
            let mut changed = second.clone();
            changed[at] ^= 1;
            assert!(read(&[&first, &changed], None).await.unwrap_err().contains("damaged"), "{at}");
        }
        assert!(read(&[&first, &stored(2).await], None).await.unwrap_err().contains("does not continue"));
    }
}
