//! Looks at a servo when the leader asks for that, to compare a new release with the live one (decision 0078).

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use pontoon_model::ServoId;
use pontoon_proto::observed::{Inspection, Symptom};
use pontoon_proto::{Tunnel, TunnelPart};

use super::output::Output;
use super::page::{self, Expected, Landing};
use super::visitor::Visitor;
use super::{Observer, exposed, now};
use crate::runtime::last_lines;

/// What an app prints during a request reaches Docker's log after its answer has reached us.
const LOG_DELAY: Duration = Duration::from_millis(150);

/// Those of the servos that run. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Observers(Arc<Mutex<BTreeMap<ServoId, Weak<Observer>>>>);

impl Observers {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<ServoId, Weak<Observer>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn start(&self, observer: Observer) {
        let (observer, mut all) = (Arc::new(observer), self.lock());
        all.retain(|_, other| other.strong_count() > 0);
        all.insert(observer.spec.id, Arc::downgrade(&observer));
        pontoon_kit::spawn(observer.run());
    }

    pub(crate) async fn serve(&self, servo: ServoId, tunnel: Tunnel) {
        let observer = self.lock().get(&servo).and_then(Weak::upgrade);
        let answering = async {
            let observer = observer.ok_or_else(|| io::Error::other(format!("servo {servo} does not run here")))?;
            tunnel.sender.send(TunnelPart::Accepted).await?;
            let answer = serde_json::to_vec(&observer.inspect().await)?;
            tunnel.sender.send(TunnelPart::Data(answer.into())).await
        };
        let answered = answering.await;
        tunnel.close(answered).await;
    }
}

impl Observer {
    async fn inspect(&self) -> Inspection {
        let (servo, mut output) = (self.spec.id, Output::new(now()));
        let (landing, exposed) = self.visit_once().await;
        tokio::time::sleep(LOG_DELAY).await;
        let (last_lines, ()) =
            tokio::join!(last_lines(&*self.runtime, servo), output.read(&*self.runtime, servo, None));
        let page_fails = matches!(landing, Landing::Failure(Symptom::PageFails { status: 500.., .. }));
        let mut symptoms = BTreeSet::from_iter(exposed.into_iter().chain(output.symptoms(page_fails, now())));
        // Its observer remembers messages that have left the last lines.
        let known = self.all.borrow().get(&servo).map(|observed| observed.symptoms.clone());
        let earlier = known.into_iter().flatten().chain(output.symptoms(true, now())).collect();
        let has_answered = !matches!(landing, Landing::NoAnswer);
        if let Landing::Failure(symptom) = landing {
            symptoms.insert(symptom);
        }
        Inspection { has_answered, symptoms, earlier, last_lines }
    }

    /// Without the page's assets, as a deploy waits for this.
    async fn visit_once(&self) -> (Landing, Vec<Symptom>) {
        let (Some(address), Some(host)) = (self.address, &self.spec.check_host) else {
            return (Landing::NoAnswer, Vec::new());
        };
        let visitor = Visitor::new(address, host);
        let secrets = async {
            let Ok(Some(insides)) = self.runtime.insides(&self.spec).await else { return Vec::new() };
            let mut found = exposed::probe(&visitor, &insides, self.downloads()).await;
            found.retain(|one| matches!(one, Symptom::FileExposed { path } if exposed::is_secret(path.as_ref())));
            found
        };
        tokio::join!(page::land(&visitor, Expected::Page), secrets)
    }
}
