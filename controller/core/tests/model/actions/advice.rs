//! Takes the actions that the core offers: those of refusals, of lost volumes and of the backup target.

use pontoon_core::command::*;
use pontoon_core::data::{readiness, recovery};

use super::*;
use pontoon_model::Action as Offered;
use pontoon_simulator::coverage::Depth;

fn offered(cluster: &Cluster) -> Vec<Offered> {
    let state = &cluster.state;
    let lost = state.volumes().filter(|row| state.host_is(&row.host, HostState::Lost) && state.app(&row.app).is_some());
    let of_lost = lost.flat_map(|row| recovery::advice(state, &row.app).actions);
    let of_target = readiness::parts(state, &[].into(), cluster.now).into_iter().flat_map(|part| part.actions);
    let of_refusal = cluster.last_refusal.iter().flat_map(|refusal| refusal.actions.clone());
    of_target.chain(of_lost).chain(of_refusal).filter(|action| state.would_accept(action)).collect()
}

pub fn follow_advice(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let action = dice.recent(offered(cluster))?;
    let is_of_earlier_step = cluster.last_refusal.take().is_some_and(|refusal| refusal.actions.contains(&action));
    cluster.tell(format!("the advice is {action}"));
    take(cluster, action.clone());
    match cluster.last_refusal.clone() {
        None => cluster.coverage.reached(&Depth::FollowedAdvice),
        Some(refusal) if !is_of_earlier_step => cluster.breaks("an offered action is accepted", refusal.message),
        Some(_) => {}
    }
    Some(())
}

/// With the commands that its handler proposes.
fn take(cluster: &mut Cluster, action: Offered) -> Option<()> {
    if let Some((app, task)) = action.volume_task() {
        return start_task(cluster, cluster.state.data_owner(app).clone(), task);
    }
    match action {
        Offered::Adopt { app, prefer } => {
            let owner = cluster.state.data_owner(&app).clone();
            start_task(cluster, owner, VolumeAction::Adopt(Adoption { app, to: None, takes_undecided: true, prefer }))
        }
        Offered::UnlockApp { app } => cluster.send(ProtectApp { app, is_protected: false }),
        Offered::UnlockProject { project } => cluster.send(ChangeProject { lock: Some(false), ..no_change(&project) }),
        Offered::Detach { app, link, .. } => {
            cluster.send(ChangeLinks { app, set: [].into(), unset: vec![link], env: [].into(), stage: false })
        }
        Offered::SetDiskQuota { project, quota } => cluster.send(SetQuota { project, quota }),
        Offered::MakeBackup => cluster.send(AskBackup {}),
        other => panic!("the model cannot take {other:?}"),
    }
}
