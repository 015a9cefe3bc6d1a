//! The greeting on a connection between balancers, after the TLS handshake: the side that connected says which of the
//! two will send requests, and the other agrees. After that the connection speaks HTTP/2, with the requesting side as
//! its client.
//!
//! Both messages have 16 bytes: 8 for the protocol and its version, a code, a number of two bytes, and five unused
//! bytes.

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

const LEN: usize = 16;
const NAME: &[u8; 8] = b"PONTOON1";

const ASK: u8 = 1;
const OFFER: u8 = 2;
const WELCOME: u8 = 3;
const UNKNOWN: u8 = 4;

/// What the side that connected wants.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hello {
    /// To send requests: it is the HTTP/2 client.
    Ask,
    /// To receive requests: it is the HTTP/2 server. The connection is for this worker of the other side.
    Offer { worker: u16 },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Answer {
    Welcome {
        /// Number of workers. A balancer that offers connections should open one for each.
        workers: u16,
    },
    /// The other side is not known here (yet): it may try again.
    Unknown,
}

/// Sends the greeting and waits for the answer; returns the number of workers of the other side.
pub(crate) async fn greet(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), hello: Hello) -> io::Result<u16> {
    let (word, number) = match hello {
        Hello::Ask => (ASK, 0),
        Hello::Offer { worker } => (OFFER, worker),
    };
    write(stream, word, number).await?;
    match read(stream).await? {
        (WELCOME, workers) => Ok(workers),
        (UNKNOWN, _) => Err(io::Error::new(io::ErrorKind::NotFound, "the other balancer does not know this one yet")),
        (word, _) => Err(unknown_code(word)),
    }
}

/// Reads the greeting.
pub(crate) async fn read_greeting(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Hello> {
    match read(stream).await? {
        (ASK, _) => Ok(Hello::Ask),
        (OFFER, worker) => Ok(Hello::Offer { worker }),
        (word, _) => Err(unknown_code(word)),
    }
}

pub(crate) async fn answer(stream: &mut (impl AsyncWrite + Unpin), answer: Answer) -> io::Result<()> {
    match answer {
        Answer::Welcome { workers } => write(stream, WELCOME, workers).await,
        Answer::Unknown => write(stream, UNKNOWN, 0).await,
    }
}

async fn write(stream: &mut (impl AsyncWrite + Unpin), word: u8, number: u16) -> io::Result<()> {
    let mut bytes = [0; LEN];
    bytes[..8].copy_from_slice(NAME);
    bytes[8] = word;
    bytes[9..11].copy_from_slice(&number.to_be_bytes());
    stream.write_all(&bytes).await?;
    stream.flush().await
}

async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<(u8, u16)> {
    let mut bytes = [0; LEN];
    stream.read_exact(&mut bytes).await?;
    if bytes[..8] != *NAME {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "the other side does not speak the balancer peer protocol",
        ));
    }
    Ok((bytes[8], u16::from_be_bytes([bytes[9], bytes[10]])))
}

fn unknown_code(word: u8) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the other balancer sent the unknown code {word}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn both_sides_agree_and_invalid_greetings_are_refused() {
        for (hello, reply) in [
            (Hello::Ask, Answer::Welcome { workers: 3 }),
            (Hello::Offer { worker: 700 }, Answer::Welcome { workers: 1 }),
            (Hello::Offer { worker: 0 }, Answer::Unknown),
        ] {
            let (mut one, mut other) = tokio::io::duplex(64);
            let listening = async {
                assert_eq!(read_greeting(&mut other).await.unwrap(), hello);
                answer(&mut other, reply).await.unwrap();
            };
            let (greeted, ()) = tokio::join!(greet(&mut one, hello), listening);
            match reply {
                Answer::Welcome { workers } => assert_eq!(greeted.unwrap(), workers),
                Answer::Unknown => assert_eq!(greeted.unwrap_err().kind(), io::ErrorKind::NotFound),
            }
        }
        for wrong in
            [&b"PRI * HTTP/2.0\r\n"[..], b"PONTOON2\x01\0\0\0\0\0\0\0", b"PONTOON1\x09\0\0\0\0\0\0\0", b"PONTOON1"]
        {
            assert!(read_greeting(&mut &wrong[..]).await.is_err(), "{wrong:?}");
        }
    }
}
