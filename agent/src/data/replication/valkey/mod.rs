//! A member of a Valkey service (docs/decisions/0070). Its server starts as a standby that replicates from nobody.

mod primary;
mod server;
mod standby;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use pontoon_model::{MemberOrders, MemberState, ServoId};

use super::shell::Shell;
use super::{Member, Outputs, QUICK, STEADY, leads};
use crate::runtime::Runtime;
use primary::Leading;
use server::Server;
use standby::Following;

/// How often a primary stores its offset.
const PROGRESS_EVERY: Duration = Duration::from_secs(5);

pub(super) struct Valkey {
    server: Server,
    role: Role,
}

#[derive(Default)]
enum Role {
    #[default]
    Unknown,
    /// It has reported its position.
    Detached,
    Following(Following),
    Leading(Leading),
    /// It waits for a new epoch, or to be replaced.
    Stopped(MemberState),
}

struct Step<'a> {
    server: &'a mut Server,
    outputs: &'a Outputs,
    orders: &'a MemberOrders,
}

impl Member for Valkey {
    const NAME: &str = "Valkey";

    async fn attach(runtime: Arc<dyn Runtime>, servo: ServoId) -> io::Result<Self> {
        Ok(Self { server: Server::attach(&*runtime, servo).await?, role: Role::Unknown })
    }

    fn shell(&mut self) -> &mut Shell {
        &mut self.server.shell
    }

    fn forget_role(&mut self) {
        self.role = Role::Unknown;
    }

    fn has_its_role(&self) -> bool {
        matches!(self.role, Role::Following(_) | Role::Leading(_))
    }

    async fn step(&mut self, outputs: &Outputs, orders: &MemberOrders) -> io::Result<Duration> {
        let mut step = Step { server: &mut self.server, outputs, orders };
        let pause;
        (self.role, pause) = match std::mem::take(&mut self.role) {
            Role::Stopped(state) => {
                outputs.close();
                outputs.report(state.clone());
                (Role::Stopped(state), STEADY)
            }
            Role::Leading(leading) => step.lead(leading).await?,
            Role::Detached if leads(orders) => step.promote().await?,
            _ if leads(orders) => step.resume_leading().await?,
            Role::Unknown => step.detach().await?,
            Role::Detached if orders.has_primary() => (Role::Following(Following::default()), Duration::ZERO),
            Role::Detached => (Role::Detached, STEADY),
            Role::Following(following) => step.follow(following).await?,
        };
        Ok(pause)
    }
}

impl Step<'_> {
    fn starting(&self) -> (Role, Duration) {
        self.outputs.report(MemberState::Starting);
        (Role::Unknown, 5 * QUICK)
    }
}

fn down(why: &str) -> (Role, Duration) {
    (Role::Stopped(MemberState::Down { why: why.into() }), Duration::ZERO)
}
