//! DNS failover: the names at Cloudflare, and the leader's reports.

use std::collections::BTreeMap;

use pontoon_model::{CloudflareRow, DnsFailoverRow, DnsTrouble, Secret};

use super::commands::{NoteDnsFailover, SetCloudflare};
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

/// Each takes three requests at a change, and Cloudflare allows 1,200 in five minutes.
const MAX_NAMES: usize = 50;

impl State {
    pub(crate) fn set_cloudflare(&mut self, SetCloudflare { name, token }: &SetCloudflare) -> Outcome {
        let mut tokens = self.cloudflare_tokens();
        match token {
            Some(token) => {
                self.check_secret(token)?;
                tokens.insert(name.clone(), token.clone());
            }
            None if tokens.remove(name).is_some() => {}
            None => return Err(Rejected::not_found(format!("the cluster keeps no records of {name} at Cloudflare"))),
        }
        if tokens.len() > MAX_NAMES {
            return Err(Rejected::conflict(format!(
                "{MAX_NAMES} names are at Cloudflare already; use a CNAME for more"
            )));
        }
        self.cloudflare = (!tokens.is_empty()).then(|| CloudflareRow { tokens }.into());
        Ok(Reply::Done)
    }

    /// Sealed, by name.
    pub fn cloudflare_tokens(&self) -> BTreeMap<String, Secret> {
        self.cloudflare.as_ref().map(|row| row.tokens.clone()).unwrap_or_default()
    }

    pub(crate) fn note_dns_failover(&mut self, command: &NoteDnsFailover) -> Outcome {
        self.dns_failover = command.trouble.clone().map(|trouble| DnsFailoverRow { trouble }.into());
        Ok(Reply::Done)
    }

    pub fn dns_trouble(&self) -> Option<&DnsTrouble> {
        self.dns_failover.as_ref().map(|row| &row.trouble)
    }
}
