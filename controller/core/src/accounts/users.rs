//! Accounts: invitations, roles, passwords and second factors.

use std::time::Duration;

use pontoon_model::accounts::{Email, OneTimeSecret, Role, Roles, User};
use pontoon_model::{Digest, ProjectName, TokenId};

use super::commands::{ChangeUser, UserChange};
use super::sign_in::use_code;
use crate::outcome::Rejected;
use crate::state::State;

/// Balancers get all that are signed in as one entry.
const MAX_USERS: usize = 1_000;
const LONGEST_INVITATION: Duration = Duration::from_hours(30 * 24);
/// The terminal asks every few seconds.
const APPROVAL_LIFE: Duration = Duration::from_mins(1);

impl State {
    pub(crate) fn change_user(&mut self, ChangeUser { email, change }: &ChangeUser) -> Result<(), Rejected> {
        let mut user = match change {
            UserChange::Invite { .. } if self.user(email).is_none() => self.new_user(email)?,
            UserChange::Remove { .. } if self.user(email).is_none() => {
                return Err(Rejected::not_found(format!("{email} has no account; see `pontoon user list`")));
            }
            _ => self.user_or_reject(email)?,
        };
        match change {
            UserChange::Invite { invitation, ttl, roles } => {
                if user.can_sign_in() {
                    return Err(Rejected::conflict(format!(
                        "{email} already has an account; `pontoon user reset {email}` makes a link for a new password"
                    )));
                }
                self.check_roles(roles)?;
                self.sign_in_mut().removed.remove(email);
                user.invitation = Some(self.one_time_secret(*invitation, *ttl)?);
                user.roles = match self.predates_fresh_invitations() {
                    false => roles.clone(),
                    true => user.roles.union(roles),
                };
            }
            UserChange::Reset { invitation, ttl, totp } => {
                user.invitation = Some(self.one_time_secret(*invitation, *ttl)?);
                (user.password, user.subject, user.groups, user.device) = Default::default();
                user.totp.take_if(|_| *totp);
                self.end_sessions(email, None);
            }
            UserChange::SetAdmin(admin) => user.roles.admin = *admin,
            UserChange::SetRole { project, role, force } => self.set_role(&mut user, project, *role, *force)?,
            UserChange::Remove { force } => return self.remove_user(user, *force),
            UserChange::SetPassword { hash, keep } => {
                user.password = Some(hash.clone());
                self.end_sessions(email, Some(*keep));
            }
            UserChange::EnableTotp { totp, keep } => {
                self.check_secret(&totp.secret)?;
                let since = if self.predates_trash() { totp.since } else { self.header.time };
                if user.totp.replace(pontoon_model::accounts::Totp { since, ..totp.clone() }).is_some() {
                    return Err(Rejected::invalid("you already have a second factor; turn it off first"));
                }
                self.end_sessions(email, Some(*keep));
            }
            UserChange::DisableTotp(code) => {
                use_code(&mut user, *code)?;
                user.totp = None;
            }
            UserChange::ApproveDevice(hash) => {
                user.device = hash.map(|hash| self.one_time_secret(hash, APPROVAL_LIFE)).transpose()?
            }
            UserChange::CreateToken(token) => return self.create_api_token(token, Some(email)).map(drop),
        }
        if *change == UserChange::SetAdmin(false) {
            if self.roles_of(&user).admin {
                return Err(from_group(email));
            }
            self.check_not_last_admin(email)?;
        }
        self.put_user(user);
        Ok(())
    }

    pub(super) fn new_user(&self, email: &Email) -> Result<User, Rejected> {
        match self.users.len() < MAX_USERS {
            true => Ok(User::new(email.clone())),
            false => Err(Rejected::conflict(format!(
                "there are {MAX_USERS} accounts already; an admin must remove some first"
            ))),
        }
    }

    pub(super) fn user_or_reject(&self, email: &Email) -> Result<User, Rejected> {
        self.user(email).map(|user| User::clone(user)).ok_or_else(|| {
            Rejected::not_found(format!(
                "{email} has no account; a cluster admin can run `pontoon user create {email}`"
            ))
        })
    }

    pub(super) fn check_roles(&self, roles: &Roles) -> Result<(), Rejected> {
        roles.projects.keys().try_for_each(|project| self.check_project_exists(project))
    }

    fn one_time_secret(&self, hash: Digest, ttl: Duration) -> Result<OneTimeSecret, Rejected> {
        match ttl.is_zero() || ttl > LONGEST_INVITATION {
            true => Err(Rejected::invalid("the lifetime of a link must be above zero and at most 30 days")),
            false => Ok(OneTimeSecret { hash, expires_at: self.header.time.plus(ttl) }),
        }
    }

    fn set_role(
        &self,
        user: &mut User,
        project: &ProjectName,
        role: Option<Role>,
        force: bool,
    ) -> Result<(), Rejected> {
        self.check_project_exists(project)?;
        let before = match role {
            Some(role) => user.roles.projects.insert(project.clone(), role),
            None => user.roles.projects.remove(project),
        };
        let (email, role_of) = (&user.email, |user: &User| self.roles_of(user).projects.get(project).copied());
        if role_of(user) > role {
            return Err(from_group(email));
        }
        if before.or(role).is_none() {
            return Err(Rejected::not_found(format!("{email} is not a member of {project}")));
        }
        let has_other = self
            .users()
            .any(|other| other.email != *email && other.can_sign_in() && role_of(other) == Some(Role::Admin));
        if before == Some(Role::Admin) && role != before && !has_other && !force {
            return Err(Rejected::conflict(format!(
                "{email} is the last admin of {project}; make another member its admin first"
            )));
        }
        Ok(())
    }

    fn remove_user(&mut self, User { email, subject, .. }: User, force: bool) -> Result<(), Rejected> {
        if !force {
            self.check_not_last_admin(&email)?;
        }
        self.remove_tokens_where(|token| token.owner.as_ref() == Some(&email));
        self.users.remove(&email);
        // A project from the trash must not give a later account of this address the old roles.
        for id in Vec::from_iter(self.trash().filter(|one| one.members.contains_key(&email)).map(|one| one.id)) {
            if let Some(trashed) = self.trash.get_mut(&id) {
                std::sync::Arc::make_mut(trashed).deletion.members.remove(&email);
            }
        }
        self.sign_in_mut().removed.insert(email, subject);
        Ok(())
    }

    /// Without those who are only invited.
    pub(super) fn cluster_admins(&self) -> impl Iterator<Item = &User> {
        self.users().map(|user| &**user).filter(|user| user.can_sign_in() && self.roles_of(user).admin)
    }

    fn check_not_last_admin(&self, email: &Email) -> Result<(), Rejected> {
        match self.cluster_admins().map(|admin| &admin.email).eq([email]) {
            true => Err(Rejected::conflict(format!(
                "{email} is the last cluster admin; first make somebody else one, with `pontoon user admin EMAIL`"
            ))),
            false => Ok(()),
        }
    }

    fn end_sessions(&mut self, email: &Email, keep: Option<TokenId>) {
        self.remove_tokens_where(|token| {
            token.owner.as_ref() == Some(email) && token.session.is_some() && Some(token.id) != keep
        });
    }
}

fn from_group(email: &Email) -> Rejected {
    Rejected::conflict(format!(
        "{email} would keep a higher role through a group; change the group at the identity provider, or with `pontoon sign-in group`"
    ))
}
