//! `pontoon ca`: the certificate authority of the cluster.

use clap::Subcommand;
use pontoon_api::trust::Ca;

use crate::output::{self, age, table};
use crate::session::Session;

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Show the current authority, and the machines that still have a certificate of the previous one
    Status,
    /// Create a new authority; the old one is trusted until every machine has a new certificate
    Rotate,
    /// Stop trusting the previous authority now
    Retire {
        /// Do it even if that shuts out machines that have no certificate of the new authority yet
        #[arg(long)]
        force: bool,
    },
}

pub async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    match verb {
        Verb::Status => output::print(session.format, &session.client.ca().await?, show)?,
        Verb::Rotate => {
            let changed = session.client.rotate_ca().await?;
            output::print(session.format, &changed, |_| {
                "a new authority signs from now on; `pontoon ca status` shows which machines still have a certificate of the old \
                 one.\nExisting join tokens name the old authority: create new ones. Clients that are logged in learn of the new \
                 authority with their next command, even after up to five rotations."
                    .into()
            })?;
        }
        Verb::Retire { force } => {
            let changed = session.client.retire_ca(force).await?;
            output::print(session.format, &changed, |_| {
                "the previous authority is no longer trusted. A machine that was off gets a new certificate automatically when it \
                 is back, and clients that are logged in learn of the new authority with their next command. Join tokens that \
                 name the old authority must be created again."
                    .into()
            })?;
        }
    }
    Ok(())
}

fn show(ca: &Ca) -> String {
    let row = |authority: &pontoon_api::trust::Authority| {
        let signs = if authority.signs { "signs" } else { "trusted until no machine has a certificate of it" };
        [authority.fingerprint.to_string(), age(authority.made_at), signs.to_owned()]
    };
    let mut text = table(["FINGERPRINT", "AGE", "STATE"], ca.authorities.iter().map(row));
    if !ca.behind.is_empty() {
        let names: Vec<_> = ca.behind.iter().map(|machine| format!("{} {}", machine.role, machine.name)).collect();
        text += &format!("\n\nstill with a certificate of the previous authority: {}", names.join(", "));
    }
    text
}
