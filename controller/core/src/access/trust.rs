//! Membership of machines: the certificate authority, join tokens, enrolment, renewal and revocation.
//!
//! The entry that revokes a host also takes its servos out of the routes. Nothing its agent says counts from then on,
//! until a machine with another key registers under that name.

use pontoon_model::{
    AuthorityRow, Digest, Founding, Host, HostState, Incarnation, JoinToken, Machine, MachineRole, RevokedKey,
};

use super::commands::{
    AdmitMachine, CreateJoinToken, FoundTrust, NoteCertificate, RetireAuthority, RevokeJoinToken, RevokeMachine,
    RotateAuthority,
};
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

/// Limit at one time: enough for a script that makes one per host of a large cluster.
pub const MOST_TOKENS: usize = 10_000;

/// Allowed validity of certificates, in seconds: machines need time to renew them, and a stolen key must expire.
pub const CERTIFICATE_LIFE: std::ops::RangeInclusive<u64> = 10..=10 * 365 * 24 * 3600;

impl State {
    pub(crate) fn found_trust(&mut self, command: &FoundTrust) -> Outcome {
        if self.trust.founding.is_some() {
            return Err(Rejected::conflict("this cluster has its certificate authority already"));
        }
        if !CERTIFICATE_LIFE.contains(&command.certificate_life) {
            return Err(Rejected::invalid(format!(
                "certificates cannot be valid for {} s; choose {} to {} s",
                command.certificate_life,
                CERTIFICATE_LIFE.start(),
                CERTIFICATE_LIFE.end()
            )));
        }
        self.check_secret(&command.key)?;
        let founding = Founding { cluster: command.cluster.clone(), certificate_life: command.certificate_life };
        let first = AuthorityRow {
            fingerprint: command.fingerprint,
            certificate: command.certificate.clone(),
            key: command.key.clone(),
            crossed: None,
            made_at: self.header.time,
            sequence: self.header.index,
        };
        self.change_trust(|trust| {
            trust.founding = Some(founding);
            trust.authorities.insert(first.fingerprint, first.into());
        });
        Ok(Reply::Done)
    }

    pub(crate) fn create_join_token(&mut self, command: &CreateJoinToken) -> Outcome {
        self.require_authority()?;
        if self.trust.tokens.contains_key(&command.secret) {
            return Err(Rejected::conflict("this token exists already"));
        }
        if command.uses == 0 || command.life.is_zero() || command.life > JoinToken::LONGEST_LIFE {
            return Err(Rejected::invalid(format!(
                "a token must be for at least one machine and expire within {} days",
                JoinToken::LONGEST_LIFE.as_secs() / 86_400
            )));
        }
        let now = self.header.time;
        let is_over = |token: &JoinToken| token.expires_at <= now || token.uses_left == 0;
        let open = self.trust.tokens.values().filter(|token| !is_over(token)).count();
        if open >= MOST_TOKENS {
            return Err(Rejected::conflict(format!("there are {open} unused join tokens already; revoke some first")));
        }
        let token = JoinToken {
            secret: command.secret,
            role: command.role,
            site: command.site.clone(),
            made_at: now,
            expires_at: now.plus(command.life),
            uses_left: command.uses,
        };
        self.change_trust(|trust| {
            // Expired and used-up tokens were kept only to be listed: delete them now.
            trust.tokens = trust.tokens.iter().filter(|(_, token)| !is_over(token)).map(cloned_entry).collect();
            trust.tokens.insert(token.secret, token.into());
        });
        Ok(Reply::Done)
    }

    pub(crate) fn revoke_join_token(&mut self, command: &RevokeJoinToken) -> Outcome {
        let of_id = |id: &str| self.trust.tokens.values().find(|token| token.id() == id).map(|token| token.secret);
        let Some(secret) = of_id(&command.id) else {
            return Err(Rejected::not_found(format!(
                "there is no join token {}: it was revoked, used up, or expired long ago; `pontoon token list \
                 --join` lists the join tokens",
                command.id
            )));
        };
        self.change_trust(|trust| trust.tokens.remove(&secret));
        Ok(Reply::Done)
    }

    pub(crate) fn admit_machine(&mut self, command: &AdmitMachine) -> Outcome {
        let AdmitMachine { role, name, key, .. } = command;
        self.check_signer(&command.signed_by)?;
        if self.trust.is_revoked(key) {
            return Err(Rejected::conflict(format!(
                "this machine's key was revoked; remove its key file, so that it generates a new one, and join again as {name}"
            )));
        }
        let now = self.header.time;
        let known = self.trust.machine(*role, name);
        if known.is_some_and(|known| known.key != *key) {
            // A lost controller is still a Raft member, so revoking it is not enough.
            let first = match role {
                MachineRole::Controller => format!("pontoon controller remove {name}"),
                MachineRole::Agent | MachineRole::Balancer => format!("pontoon machine revoke {role} {name}"),
            };
            return Err(Rejected::conflict(format!(
                "there is {} {name} already, with another key; choose another name, or `{first}` first if that \
                 machine is gone or has lost its key",
                role.with_article()
            )));
        }
        // A known machine with the same key is a retry, which uses up no token.
        let token = if known.is_some() { None } else { Some(self.usable_token(command)?) };
        let site =
            known.map_or_else(|| token.as_ref().and_then(|token| token.site.clone()), |known| known.site.clone());
        let machine = Machine {
            role: *role,
            name: name.clone(),
            key: *key,
            joined_at: known.map_or(now, |known| known.joined_at),
            signed_by: command.signed_by,
            certificate_ends: command.certificate_ends,
            site,
        };
        self.change_trust(|trust| {
            if let Some(mut token) = token {
                token.uses_left -= 1;
                trust.tokens.insert(token.secret, token.into());
            }
            trust.machines.insert((machine.role, machine.name.clone()), machine.into());
        });
        Ok(Reply::Done)
    }

    fn usable_token(&self, command: &AdmitMachine) -> Result<JoinToken, Rejected> {
        let token = self.trust.token(&command.token).map(|token| JoinToken::clone(token));
        let token =
            token.ok_or_else(|| Rejected::not_found("this token is not known, was revoked, or expired long ago"))?;
        if token.role != command.role {
            let why =
                format!("this token is for {}, not for {}", token.role.with_article(), command.role.with_article());
            return Err(Rejected::invalid(why));
        }
        if let Some(only) = token.site.as_ref().filter(|only| command.site.as_ref() != Some(*only)) {
            return Err(Rejected::invalid(format!("this token is for the site {only} only")));
        }
        if token.expires_at <= self.header.time {
            return Err(Rejected::conflict("this token has expired; create another with `pontoon token create`"));
        }
        if token.uses_left == 0 {
            return Err(Rejected::conflict("this token is used up; create another with `pontoon token create`"));
        }
        Ok(token)
    }

    pub(crate) fn note_certificate(&mut self, command: &NoteCertificate) -> Outcome {
        let NoteCertificate { role, name, key, signed_by, certificate_ends } = command;
        self.check_signer(signed_by)?;
        if self.trust.is_revoked(key) {
            return Err(Rejected::conflict(format!("the key of {role} {name} was revoked")));
        }
        let known = self.trust.machine(*role, name);
        if known.is_some_and(|known| known.key != *key) {
            return Err(Rejected::conflict(format!("{role} {name} is a member with another key")));
        }
        // Ignore a delayed report of an older certificate. Certificates expire on whole seconds, so two of the same second can
        // only be ordered by their authority.
        let made_by =
            |fingerprint: &Digest| self.trust.authorities.get(fingerprint).map(|authority| authority.sequence);
        let rank = (made_by(signed_by), *certificate_ends);
        let newer = known.is_none_or(|known| (made_by(&known.signed_by), known.certificate_ends) < rank);
        if newer {
            let machine = Machine {
                role: *role,
                name: name.clone(),
                key: *key,
                joined_at: known.map_or(self.header.time, |known| known.joined_at),
                signed_by: *signed_by,
                certificate_ends: *certificate_ends,
                site: known.and_then(|known| known.site.clone()),
            };
            self.change_trust(|trust| trust.machines.insert((machine.role, machine.name.clone()), machine.into()));
        }
        Ok(Reply::Done)
    }

    pub(crate) fn revoke_machine(&mut self, command: &RevokeMachine) -> Outcome {
        let RevokeMachine { role, name } = command;
        let Some(machine) = self.trust.machine(*role, name).cloned() else {
            return Err(Rejected::not_found(format!("no {role} {name} belongs to this cluster")));
        };
        if *role == MachineRole::Controller && self.trust.machines_of(MachineRole::Controller) == 1 {
            return Err(Rejected::conflict(format!(
                "controller {name} is the only one; without it nothing could be changed any more"
            )));
        }
        let now = self.header.time;
        let revoked = RevokedKey {
            key: machine.key,
            role: *role,
            name: name.clone(),
            revoked_at: now,
            certificate_ends: machine.certificate_ends,
        };
        match role {
            MachineRole::Agent => self.revoke_host(name),
            MachineRole::Balancer => {
                if let Ok(name) = name.parse() {
                    self.remove_peer(&name);
                    self.remove_sources(&name);
                }
            }
            MachineRole::Controller => {}
        }
        self.change_trust(|trust| {
            trust.machines.remove(&(*role, name.clone()));
            trust.revoked =
                trust.revoked.iter().filter(|(_, old)| old.certificate_ends > now).map(cloned_entry).collect();
            trust.revoked.insert(revoked.key, revoked.into());
        });
        Ok(Reply::Done)
    }

    /// Marks the host of a revoked agent as lost: its servos leave the routes with this entry and are replaced. The incarnation
    /// is reset, because the next machine of this name counts its starts from the beginning.
    fn revoke_host(&mut self, name: &str) {
        let Some(host) = self.hosts.values().find(|host| host.name.as_str() == name).cloned() else { return };
        // The next machine of this name may be another.
        if let Some(serial) = self.header.serials.hosts.get_mut(&host.name) {
            serial.is_newer = false;
        }
        self.put_host(Host { incarnation: Incarnation(0), state: HostState::Lost, ..Host::clone(&host) });
        if self.firewall.open_ports_of(&host.name).is_some() {
            self.change_firewall(|firewall| firewall.open_ports.remove(&host.name));
        }
        let runs: Vec<_> = self.servos_on(&host.name).map(|servo| (servo.id, servo.version)).collect();
        for (servo, version) in runs {
            // Does nothing to servos that drain or stop already.
            self.drain_servo(servo, version);
        }
    }

    pub(crate) fn rotate_authority(&mut self, command: &RotateAuthority) -> Outcome {
        self.require_authority()?;
        if self.trust.authorities.len() > 1 {
            return Err(Rejected::conflict(
                "the certificate authority is already being rotated; `pontoon ca show` shows which machines still have a certificate of the old one",
            ));
        }
        if self.trust.signing().is_none_or(|signing| signing.fingerprint != command.follows) {
            return Err(Rejected::conflict("the certificate authority has changed; try again"));
        }
        if self.trust.authorities.contains_key(&command.fingerprint) {
            return Err(Rejected::conflict("this authority is known already"));
        }
        self.check_secret(&command.key)?;
        let next = AuthorityRow {
            fingerprint: command.fingerprint,
            certificate: command.certificate.clone(),
            key: command.key.clone(),
            crossed: Some(command.crossed.clone()),
            made_at: self.header.time,
            sequence: self.header.index,
        };
        self.change_trust(|trust| trust.authorities.insert(next.fingerprint, next.into()));
        Ok(Reply::Done)
    }

    pub(crate) fn retire_authority(&mut self, command: &RetireAuthority) -> Outcome {
        let signing = self.trust.signing().map(|signing| signing.fingerprint);
        if !self.trust.authorities.contains_key(&command.fingerprint) {
            return Err(Rejected::not_found("there is no such authority, or it is no longer trusted"));
        }
        if signing == Some(command.fingerprint) {
            return Err(Rejected::conflict(
                "this is the current certificate authority; replace it first with `pontoon ca rotate`",
            ));
        }
        let behind: Vec<_> =
            self.trust.behind(self.header.time).map(|machine| format!("{} {}", machine.role, machine.name)).collect();
        if !behind.is_empty() && !command.force {
            return Err(Rejected::conflict(format!(
                "{} still have a certificate of this authority: {}. They renew it automatically once they run and \
                 reach a controller (`pontoon ca show`). Remove those that are gone with `pontoon machine revoke`, or use \
                 `pontoon ca retire --force`: a machine that was only switched off can still come back",
                behind.len(),
                behind.join(", ")
            )));
        }
        self.change_trust(|trust| trust.authorities.remove(&command.fingerprint));
        Ok(Reply::Done)
    }

    fn require_authority(&self) -> Result<(), Rejected> {
        match self.trust.founding {
            Some(_) => Ok(()),
            None => Err(Rejected::conflict("this cluster has no certificate authority yet; try again in a moment")),
        }
    }

    fn check_signer(&self, fingerprint: &Digest) -> Result<(), Rejected> {
        self.require_authority()?;
        if self.trust.authorities.contains_key(fingerprint) {
            return Ok(());
        }
        Err(Rejected::conflict("the authority that signed this certificate is no longer trusted; try again"))
    }
}

impl crate::state::Trust {
    fn machines_of(&self, role: MachineRole) -> usize {
        self.machines().filter(|machine| machine.role == role).count()
    }
}

fn cloned_entry<V: Clone>((key, value): (&Digest, &V)) -> (Digest, V) {
    (*key, value.clone())
}
