//! Shows that the state is the newest that a place has seen, before anything is written or deleted there.

use std::io;

use pontoon_consensus::ProposeError;
use pontoon_core::State;
use pontoon_core::command::{NoteLosses, NoteNewerPlace, RaiseSerial};
use pontoon_core::data::older_state;
use pontoon_model::{HostName, Place};
use pontoon_proto::Transfer;
use tokio::time::timeout;

use crate::data::volumes::{APPLY_TIMEOUT, Copier};

impl Copier {
    /// Fails, and records why, if the place has seen a newer state.
    pub(crate) async fn check_place(&self, place: &Place) -> io::Result<()> {
        let state = self.feed.snapshot();
        state.check_not_older_than(place).map_err(io::Error::other)?;
        let found = match place {
            Place::Host(host) => self.serial_on(&state, host, 0).await?,
            Place::Storage(url) => self.target(url)?.0.serial(&state).await?,
        };
        // Another task, or another leader, may have raised it meanwhile.
        if found <= state.serial_of(place).issued || found <= self.newest_state().await?.serial_of(place).issued {
            return Ok(());
        }
        let refusal = older_state::refusal(place);
        tracing::error!(%place, found, "{refusal}");
        self.commit(NoteNewerPlace { place: place.clone() }).await?;
        Err(io::Error::other(refusal))
    }

    /// Like [`Self::check_place`], and from now on every earlier state fails that check.
    pub(crate) async fn claim_place(&self, place: &Place) -> io::Result<()> {
        self.check_place(place).await?;
        let index = match self.proposer.propose(RaiseSerial { place: place.clone() }.into()).await {
            Ok((_, index)) => index,
            // The state cannot change, and its backup matters all the more.
            Err(ProposeError::DiskFull { .. }) => return Ok(()),
            Err(error) => return Err(io::Error::other(error)),
        };
        let state = timeout(APPLY_TIMEOUT, self.feed.at(index)).await?;
        let serial = state.serial_of(place).issued;
        match place {
            Place::Host(host) => self.serial_on(&state, host, serial).await.map(drop),
            Place::Storage(url) => Ok(self.target(url)?.0.set_serial(&state, serial).await?),
        }
    }

    async fn serial_on(&self, state: &State, host: &HostName, raise_to: u64) -> io::Result<u64> {
        let transfer = Transfer::PlaceSerial { writer: state.backup_writer().since.0, raise_to };
        Ok(self.ask_serial(host, transfer).await?.serial.unwrap_or(0))
    }

    /// Finds out whether a host has newer copies than the state knows, or has lost some.
    pub(super) async fn check_copies_on(&self, host: &HostName) -> io::Result<()> {
        self.check_place(&Place::Host(host.clone())).await?;
        let losses = self.changed_losses_on(&*self.newest_state().await?, host).await?;
        if !losses.is_empty() {
            self.commit(NoteLosses { losses }).await?;
        }
        Ok(())
    }
}
