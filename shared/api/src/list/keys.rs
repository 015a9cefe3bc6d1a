//! The key of each kind of item.

use pontoon_model::{
    AppName, BalancerName, BuildId, DeletionId, DeploymentId, Digest, HostName, OperationId, ReleaseNumber, ServoId,
    StoredBackup, TokenId,
};

use super::Listed;
use crate::access::tokens::Token;
use crate::apps::App;
use crate::apps::releases::{Deployment, Release};
use crate::apps::servos::Servo;
use crate::builds::Build;
use crate::data::{services, trash, volumes};
use crate::escaped::Escaped;
use crate::machines::balancers::{Balancer, Route};
use crate::machines::hosts::Host;
use crate::machines::trust;
use crate::observability::{log_drains, webhooks};
use crate::operations::Operation;
use crate::scaling::pools;
use crate::traffic::{edge, ports};
use crate::{accounts, projects};

macro_rules! keys {
    ($($item:ty: $key:ty = $of:expr $(, newest_first: $newest_first:literal)?;)*) => {$(
        impl Listed for $item {
            type Key = $key;
            $(const NEWEST_FIRST: bool = $newest_first;)?

            fn key(&self) -> $key {
                let of: fn(&Self) -> $key = $of;
                of(self)
            }
        }
    )*};
}

keys! {
    App: AppName = |app| app.name.clone();
    projects::Project: pontoon_model::ProjectName = |project| project.name.clone();
    crate::builds::images::AppImage: AppName = |image| image.app.clone();
    Servo: ServoId = |servo| servo.id;
    Build: BuildId = |build| build.id, newest_first: true;
    Operation: OperationId = |operation| operation.id, newest_first: true;
    trash::Deletion: DeletionId = |deletion| deletion.id, newest_first: true;
    Deployment: DeploymentId = |deployment| deployment.id, newest_first: true;
    Release: ReleaseNumber = |release| release.number, newest_first: true;
    // The path of a domain may be any text.
    edge::Domain: String = |row| Escaped(&row.domain).to_string();
    edge::Certificate: Digest = |certificate| certificate.fingerprint;
    ports::Port: u16 = |row| row.port;
    Route: String = |route| route.host.clone();
    volumes::Volume: String = |volume| format!("{}/{}", volume.app, volume.name);
    volumes::AppData: AppName = |data| data.app.clone();
    services::Service: AppName = |service| service.name.clone();
    // The name contains the time.
    StoredBackup: String = |backup| backup.name.clone();
    pools::Pool: String = |pool| pool.name.clone();
    Host: HostName = |host| host.name.clone();
    Balancer: BalancerName = |balancer| balancer.name.clone();
    log_drains::LogDrain: String = |drain| drain.name.clone();
    webhooks::Webhook: String = |webhook| webhook.name.clone();
    accounts::User: String = |user| Escaped(&user.email).to_string();
    accounts::Session: TokenId = |session| session.id;
    projects::ProjectMember: String = |member| Escaped(&member.user).to_string();
    Token: TokenId = |token| token.id;
    trust::JoinToken: String = |token| token.id.clone();
    trust::Machine: String = |machine| format!("{}/{}", machine.role, machine.name);
}
