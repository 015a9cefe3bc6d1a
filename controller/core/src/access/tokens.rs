//! API tokens.
//!
//! One token with the scope `admin` and without an expiry always exists: the last of them cannot be revoked.

use std::time::Duration;

use pontoon_model::accounts::Email;
use pontoon_model::token::check_token_name;
use pontoon_model::{ApiToken, Digest, Scope, TokenId};

use super::commands::{AdoptApiToken, CreateApiToken, NoteTokenUse, RevokeApiToken};
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

/// Every controller keeps them in memory.
pub const MAX_TOKENS: usize = 1_000;
/// Of each person, besides these.
const MAX_PERSONAL_TOKENS: usize = 50;
/// A token for more apps should have a scope for all of them.
pub const MAX_SCOPES: usize = 20;
/// How long an expired token stays in the list, so that its owner can find out why it is refused.
const EXPIRED_KEPT_FOR: Duration = Duration::from_secs(30 * 24 * 3600);

/// Whether a token has full access and never expires. One such token must always exist, or everybody could be locked out.
pub(crate) fn is_lasting_admin(token: &ApiToken) -> bool {
    token.scopes.contains(&Scope::Admin) && token.expires_at.is_none() && token.owner.is_none()
}

impl State {
    pub(crate) fn create_api_token(&mut self, command: &CreateApiToken, owner: Option<&Email>) -> Outcome {
        let now = self.header.time;
        // One without any scope can load the program for a new machine, and nothing else.
        if (command.scopes.is_empty() && command.ttl.is_none()) || command.scopes.len() > MAX_SCOPES {
            return Err(Rejected::invalid(format!("give a token 1 to {MAX_SCOPES} scopes")));
        }
        check_token_name(&command.name).map_err(Rejected::invalid)?;
        if command.ttl.is_some_and(|ttl| ttl.is_zero() || ttl > ApiToken::LONGEST_LIFE) {
            return Err(Rejected::invalid("the lifetime of a token must be above zero and at most ten years"));
        }
        for scope in &command.scopes {
            if let Some(project) = scope.project() {
                self.project_or_reject(project)?;
            }
            if let Some(app) = scope.app() {
                if let Some(project) = self.project(&app.into()).filter(|_| self.app(app).is_none()) {
                    let scopes: String = project.apps().map(|app| format!(" --scope deploy:{app}")).collect();
                    return Err(Rejected::not_found(format!("{app} is a project; name each of its apps:{scopes}")));
                }
                self.app_or_reject(app)?;
            }
        }
        if self.api_tokens.is_empty() && !(command.scopes.contains(&Scope::Admin) && command.ttl.is_none()) {
            return Err(Rejected::conflict(
                "the first token must have the scope admin and never expire, or nobody could create another",
            ));
        }
        if self.tokens_by_hash.contains_key(&command.hash) {
            return Err(Rejected::conflict("this token exists already"));
        }
        self.forget_expired_tokens();
        let most = if owner.is_some() { MAX_PERSONAL_TOKENS } else { MAX_TOKENS };
        if self.api_tokens.values().filter(|token| token.owner.as_ref() == owner && token.session.is_none()).count()
            >= most
        {
            return Err(Rejected::conflict(format!(
                "there are {most} tokens already; revoke some with `pontoon token remove ID`"
            )));
        }
        let expires_at = command.ttl.map(|ttl| now.plus(ttl));
        let token = self.new_token(command.hash, &command.name);
        self.put_api_token(ApiToken { scopes: command.scopes.clone(), expires_at, owner: owner.cloned(), ..token });
        Ok(Reply::Done)
    }

    /// The first leader proposes the token in its `token_file`; later proposals change nothing.
    pub(crate) fn adopt_api_token(&mut self, command: &AdoptApiToken) -> Outcome {
        if self.api_tokens.is_empty() {
            let token = self.new_token(command.hash, "first");
            self.put_api_token(token);
        }
        Ok(Reply::Done)
    }

    pub(crate) fn revoke_api_token(&mut self, command: &RevokeApiToken) -> Outcome {
        let id = command.id;
        let Some(token) = self.api_tokens.get(&id) else {
            return Err(Rejected::not_found(format!("there is no token {id}; `pontoon token list` lists the tokens")));
        };
        let another = |other: &&std::sync::Arc<ApiToken>| other.id != id && is_lasting_admin(other);
        if is_lasting_admin(token) && self.api_tokens.values().find(another).is_none() {
            return Err(Rejected::conflict(format!(
                "token {id} is the last admin token that does not expire: without it nobody could create tokens; \
                 create another first with `pontoon token create --scope admin`"
            )));
        }
        self.remove_api_token(id);
        Ok(Reply::Done)
    }

    pub(crate) fn note_token_use(&mut self, command: &NoteTokenUse) -> Outcome {
        for (id, at) in &command.uses {
            let token = self.api_tokens.get(id).filter(|token| token.last_used_at < Some(*at));
            if let Some(token) = token.map(|token| ApiToken::clone(token)) {
                self.put_api_token(ApiToken { last_used_at: Some(*at), ..token });
            }
        }
        Ok(Reply::Done)
    }

    /// Removes the access of tokens to an app or project, so that a later one of the same name does not inherit it.
    pub(crate) fn remove_token_scopes(&mut self, is_gone: impl Fn(&Scope) -> bool) {
        let found: Vec<_> =
            self.api_tokens.values().filter(|token| token.scopes.iter().any(&is_gone)).cloned().collect();
        for token in found {
            let mut token = ApiToken::clone(&token);
            token.scopes.retain(|scope| !is_gone(scope));
            if token.scopes.is_empty() {
                self.remove_api_token(token.id);
            } else {
                self.put_api_token(token);
            }
        }
    }

    fn forget_expired_tokens(&mut self) {
        let now = self.header.time;
        self.remove_tokens_where(|token| token.expires_at.is_some_and(|at| at.plus(EXPIRED_KEPT_FOR) <= now));
    }

    /// With the scope `admin`, for ever.
    pub(crate) fn new_token(&mut self, hash: Digest, name: &str) -> ApiToken {
        ApiToken {
            id: TokenId(self.next_id()),
            name: name.to_owned(),
            hash,
            scopes: [Scope::Admin].into(),
            created_at: self.header.time,
            expires_at: None,
            last_used_at: None,
            version: 0,
            owner: None,
            session: None,
        }
    }
}
