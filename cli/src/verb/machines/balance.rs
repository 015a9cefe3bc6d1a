//! `pontoon host balance`: spreads servos over the hosts again, for example after one was drained. Each app is restarted at most once:
//! its new servos go where there is most room.

use std::collections::BTreeSet;

use pontoon_api::call;
use pontoon_api::query::BalanceQuery;
use pontoon_model::AppName;

use crate::progress::Progress;
use crate::session::Session;
use crate::{output, wait};

pub async fn run(session: &Session) -> anyhow::Result<()> {
    let client = &session.client;
    let mut moved = BTreeSet::new();
    let work = async {
        loop {
            let except: Vec<_> = moved.iter().map(AppName::as_str).collect();
            let Some(app) = client.send(call::next_to_balance(&BalanceQuery { except: except.join(",") })).await?.app
            else {
                return anyhow::Ok(());
            };
            let progress = Progress::start();
            progress.line(&format!("moving {app}"));
            let changed = client.send(call::restart(&app)).await?;
            if let Some(deployment) = changed.deployment {
                wait::deployment(client, &app, deployment, &progress).await?;
            }
            moved.insert(app);
        }
    };
    wait::unless_interrupted(work, "the current app is still being moved; the others stay where they are").await?;
    Ok(output::print(session.format, &moved, |moved| match moved.len() {
        0 => "the hosts are already balanced".to_owned(),
        count => format!("moved {}", output::counted(count as u64, "app")),
    })?)
}
