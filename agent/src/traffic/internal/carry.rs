//! Copies bytes between a socket and a tunnel.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{Either, select};
use pontoon_proto::{Tunnel, TunnelPart};
use tokio::io::{AsyncRead, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::ReadHalf;
use tokio::time::Instant;

use super::in_flight::Activity;

const READ_BYTES: usize = 64 * 1024;

thread_local! {
    /// Shared, so that an idle connection has no buffer and a short message allocates only its own size.
    static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_BYTES]);
}

/// Returns when both directions have ended. Each can end before the other.
pub(super) async fn carry(mut stream: TcpStream, tunnel: &mut Tunnel, activity: Option<&Activity>) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let result = copy(&mut stream, tunnel, activity).await;
    if result.is_err() {
        // A reset does not wait behind unsent data, and cannot be mistaken for the end of an answer.
        let _ = rustix::net::sockopt::set_socket_linger(&stream, Some(Duration::ZERO));
    }
    result
}

async fn copy(stream: &mut TcpStream, tunnel: &mut Tunnel, activity: Option<&Activity>) -> io::Result<()> {
    let ((mut reader, mut writer), Tunnel { sender, receiver }) = (stream.split(), tunnel);
    let note = |answered| activity.inspect(|activity| activity.set(answered));
    let sending = async {
        while let Some(data) = read(&mut reader).await? {
            note(Some(Instant::now()));
            sender.send(TunnelPart::Data(data)).await?;
        }
        sender.send(TunnelPart::End).await
    };
    let receiving = async {
        while let Some(data) = receiver.data().await? {
            note(None);
            writer.write_all(&data).await?;
        }
        writer.shutdown().await
    };
    let mut sending = pin!(sending);
    match select(&mut sending, pin!(receiving)).await {
        Either::Left((sent, receiving)) => {
            sent?;
            return receiving.await;
        }
        Either::Right((received, _)) => received?,
    }
    // The other side closes the tunnel only after our `End`, so anything before that is a failure.
    tokio::select! {
        biased;
        sent = sending => sent,
        more = receiver.data() => more.and(Err(io::Error::other("the tunnel continues after its end"))),
    }
}

/// `None` at the end of the stream.
async fn read(reader: &mut ReadHalf<'_>) -> io::Result<Option<Bytes>> {
    poll_fn(|context| {
        BUFFER.with_borrow_mut(|buffer| {
            // Unlike `try_read`, this takes a short read to mean that the socket is empty, which saves a system call per message.
            let mut buffer = ReadBuf::new(buffer);
            ready!(Pin::new(&mut *reader).poll_read(context, &mut buffer))?;
            Poll::Ready(Ok((!buffer.filled().is_empty()).then(|| Bytes::copy_from_slice(buffer.filled()))))
        })
    })
    .await
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn an_answer_arrives_after_a_half_close() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let ((accepted, _), (mut near, mut far)) = (listener.accept().await.unwrap(), Tunnel::pair());
        let carrying = pontoon_kit::spawn(async move { carry(accepted, &mut near, None).await });
        client.shutdown().await.unwrap();
        assert_eq!(far.receiver.data().await.unwrap(), None);
        far.sender.send(TunnelPart::Data("answer".into())).await.unwrap();
        far.sender.send(TunnelPart::End).await.unwrap();
        let mut answer = String::new();
        client.read_to_string(&mut answer).await.unwrap();
        assert_eq!(answer, "answer");
        carrying.await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn a_broken_tunnel_resets_the_connection_also_after_a_half_close() {
        for is_half_closed in [false, true] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            let ((accepted, _), (mut near, far)) = (listener.accept().await.unwrap(), Tunnel::pair());
            if is_half_closed {
                far.sender.send(TunnelPart::End).await.unwrap();
            }
            drop(far);
            assert!(timeout(Duration::from_secs(5), carry(accepted, &mut near, None)).await.unwrap().is_err());
            let is_reset =
                client.read(&mut [0]).await.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionReset);
            assert!(is_reset || is_half_closed);
        }
    }
}
