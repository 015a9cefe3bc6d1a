//! `pontoon ca`: the certificate authority of the cluster.

use clap::Subcommand;
use pontoon_api::call;
use pontoon_api::machines::trust::{Ca, RetireAuthority};

use crate::output::{self, age, table};
use crate::session::Session;

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Show the current CA, and the machines that still have a certificate from the previous one
    Show,
    /// Create a new CA; the old one is trusted until every machine has a new certificate
    Rotate,
    /// Stop trusting the previous CA now
    Retire {
        /// Proceed even if this locks out machines that have no certificate from the new CA yet
        #[arg(long)]
        force: bool,
    },
}

pub async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    match verb {
        Verb::Show => output::print(session.format, &session.client.send(call::show_ca()).await?, show)?,
        Verb::Rotate => {
            let changed = session.client.send(call::rotate_ca()).await?;
            output::print(session.format, &changed, |_| {
                "the new CA signs certificates from now on; `pontoon ca show` shows which machines still have a \
                 certificate from the old one.\nExisting join tokens are tied to the old CA: create new ones. \
                 Logged-in clients pick up the new CA with their next command, even after up to five rotations."
                    .into()
            })?;
        }
        Verb::Retire { force } => {
            let changed = session.client.send(call::retire_ca(&RetireAuthority { force })).await?;
            output::print(session.format, &changed, |_| {
                "the previous CA is no longer trusted. A machine that was offline gets a new certificate automatically \
                 when it reconnects, and logged-in clients pick up the new CA with their next command. Join tokens \
                 that are tied to the old CA must be created again."
                    .into()
            })?;
        }
    }
    Ok(())
}

fn show(ca: &Ca) -> String {
    let row = |authority: &pontoon_api::machines::trust::Authority| {
        let signs = if authority.signs { "signs" } else { "trusted until no machine uses it" };
        [authority.fingerprint.to_string(), age(authority.made_at), signs.to_owned()]
    };
    let mut text = table(["FINGERPRINT", "AGE", "STATE"], ca.authorities.iter().map(row));
    if !ca.behind.is_empty() {
        let names: Vec<_> = ca.behind.iter().map(|machine| format!("{} {}", machine.role, machine.name)).collect();
        text += &format!("\n\nmachines with a certificate from the previous CA: {}", names.join(", "));
    }
    text
}
