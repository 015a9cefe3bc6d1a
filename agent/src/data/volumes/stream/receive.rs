//! Takes the stream for a replica on this host.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use pontoon_mirror::replica;
use pontoon_model::{HostName, wire};
use pontoon_proto::mirror::Resume;
use pontoon_proto::tunnels::TunnelSender;
use pontoon_proto::volumes::Folders;
use pontoon_proto::{Tunnel, TunnelPart};
use tokio_util::sync::CancellationToken;

use crate::data::volumes::folder::{self, Space};
use crate::data::volumes::pipe::{Pipe, Waiter};
use crate::data::volumes::update::{PositionFile, Receiver};
use crate::data::volumes::{Roots, Volumes};

/// The streams that this host takes, by the state folder of their copy. Clones share it.
#[derive(Clone, Default)]
pub(in crate::data::volumes) struct Receiving(Arc<Mutex<BTreeMap<PathBuf, CancellationToken>>>);

impl Receiving {
    /// Ends the stream to this copy, which would keep its lock for as long as a dead host seems connected.
    pub(in crate::data::volumes) fn interrupt(&self, roots: &Roots) -> io::Result<()> {
        self.replace(roots, None)
    }

    fn replace(&self, roots: &Roots, next: Option<CancellationToken>) -> io::Result<()> {
        let (state, mut all) = (folder::state_of(roots)?, self.0.lock().unwrap_or_else(PoisonError::into_inner));
        all.remove(&state).inspect(|former| former.cancel());
        all.extend(next.map(|next| (state, next)));
        Ok(())
    }
}

impl Volumes {
    pub(crate) async fn receive_stream(self, from: HostName, folders: Folders, id: u64, tunnel: Tunnel) {
        let working = pontoon_kit::spawn_blocking(move || {
            let mut pipe = Pipe::new(Waiter { shutdown: self.shutdown.child_token(), ..self.waiter() }, tunnel);
            let result = self.follow(&from, &folders, id, &mut pipe);
            (pipe.tunnel, result)
        });
        if let Ok((tunnel, result)) = working.await {
            tunnel.close(result).await;
        }
    }

    fn follow(&self, from: &HostName, folders: &Folders, id: u64, pipe: &mut Pipe) -> io::Result<()> {
        pipe.send(TunnelPart::Accepted)?;
        let roots = self.paths(folders)?;
        let resuming = || {
            Receiver::check_source(&roots, from)?;
            self.receiving.replace(&roots, Some(pipe.waiter.shutdown.clone()))?;
            let receiver = Receiver::lock(roots.clone())?;
            Ok::<_, io::Error>((receiver.resume(id)?, receiver))
        };
        let answer = |resume| pipe.send(TunnelPart::Data(wire::encode(&resume).map_err(io::Error::other)?.into()));
        let ((position, file), receiver) = match resuming() {
            Ok(resumed) => resumed,
            Err(error) => return answer(Resume::Refused { why: format!("host {}: {error}", self.host) }),
        };
        answer(Resume::From(position))?;
        let progress = Progress { file, sender: pipe.tunnel.sender.clone(), waiter: pipe.waiter.clone() };
        let ended = replica::apply(&roots, position, &mut Space::of(&self.root).guard(pipe), &progress);
        ended
            .or_else(|error| {
                tracing::warn!(%error, %from, "a replica cannot follow its stream");
                receiver.note_failure(&error).map(|()| error)
            })
            .and_then(Err)
    }
}

struct Progress {
    file: PositionFile,
    sender: TunnelSender,
    waiter: Waiter,
}

impl replica::Progress for Progress {
    fn applied(&self, position: Option<u64>) -> io::Result<()> {
        self.file.write(position)
    }

    fn synced(&self, position: u64) {
        // If that fails, the stream ends too.
        let _ = self.waiter.wait(self.sender.send(TunnelPart::Data(Bytes::copy_from_slice(&position.to_be_bytes()))));
    }
}
