//! Adds servos, and takes them out of service.

use pontoon_model::{Desired, Host, ReleaseNumber, Servo, ServoId, ServoStatus};

use crate::placement::Want;
use crate::state::State;

impl State {
    pub(crate) fn change_servo(&mut self, id: ServoId, version: u64, change: impl FnOnce(&mut Servo)) -> bool {
        let Some(old) = self.servos.get(&id).filter(|row| row.version == version) else { return false };
        let mut servo = Servo::clone(old);
        change(&mut servo);
        self.put_servo(servo);
        true
    }

    pub(crate) fn add_servo(
        &mut self,
        want: &Want<'_>,
        host: &Host,
        release: ReleaseNumber,
        one_off: Option<Box<str>>,
    ) -> ServoId {
        self.claim_volumes(want.app, release, &host.name);
        let id = ServoId(self.next_id());
        let servo = Servo {
            id,
            app: want.app.clone(),
            process: want.process.clone(),
            release,
            deployment: want.deployment,
            host: host.name.clone(),
            site: host.site.clone(),
            size: want.size,
            created_at: self.header.time,
            version: 0,
            one_off,
            desired: Desired::Run,
            status: ServoStatus::Placed,
            address: None,
            restarts: 0,
            last_exit: None,
            limits_enforced: true,
            waits_for: None,
            author: None,
            other_ports: 0,
        };
        self.note_last_servo(&servo);
        self.put_servo(servo);
        id
    }

    pub(crate) fn drain_servo(&mut self, id: ServoId, version: u64) -> Option<()> {
        let old = self.servos.get(&id).filter(|row| row.version == version && row.desired.is_run())?.clone();
        // A servo without traffic is in no route, so balancers need no newer version than the current one.
        let since_version = if self.is_routed(&old) { self.header.index } else { self.header.route_version.0 };
        let desired = Desired::Drain { since_version, since: self.header.time };
        self.put_servo(Servo { desired, ..Servo::clone(&old) });
        Some(())
    }

    /// Without a drain.
    pub(crate) fn stop_servo_now(&mut self, servo: &Servo) {
        self.put_servo(Servo { desired: Desired::Stop, ..servo.clone() });
    }
}
