//! Pools: machines that the cluster rents and gives back by itself.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{HostName, Secret, SiteName, Timestamp, Trouble, wire};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Provider {
    Ec2,
    DigitalOcean,
    Hetzner,
}

/// Which machines a pool has. Another template replaces them one by one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MachineTemplate {
    pub provider: Provider,
    /// The site of its hosts.
    pub site: SiteName,
    /// As the provider calls it, such as `eu-central-1`, `fra1` or `fsn1`.
    pub region: String,
    /// As the provider calls it, such as `t3.small`, `s-2vcpu-4gb` or `cx23`.
    #[serde(rename = "type")]
    pub kind: String,
    /// Debian 12 or Ubuntu 22.04, or newer: an AMI, or the provider's name of the image.
    pub image: String,
    /// Further settings. EC2: `subnet`, `security_group`, `key`, `disk` and `public_ip`. DigitalOcean: `ssh_key` and `vpc`. Hetzner:
    /// `ssh_key`, `network` and `firewall`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub options: BTreeMap<String, String>,
    /// Another URL of the provider's API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
}

impl Provider {
    /// The names of its options: those of feature level 4, and the later ones.
    fn options(self) -> [&'static [&'static str]; 2] {
        match self {
            Self::Ec2 => [&["subnet", "security_group", "key"], &["disk", "public_ip"]],
            Self::DigitalOcean => [&["ssh_key"], &["vpc"]],
            Self::Hetzner => [&["ssh_key"], &["network", "firewall"]],
        }
    }
}

impl MachineTemplate {
    /// Whether it has an option that controllers of feature level 4 refuse.
    pub fn has_later_options(&self) -> bool {
        self.provider.options()[1].iter().any(|name| self.options.contains_key(*name))
    }

    /// The error is a sentence.
    pub fn check(&self) -> Result<(), String> {
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
        if self.region.is_empty() || !self.region.chars().all(is_plain) {
            return Err(format!(
                "{:?} is not a valid region; write it as the provider does, such as eu-central-1 or fsn1",
                self.region
            ));
        }
        if self.kind.trim().is_empty() || self.image.trim().is_empty() {
            return Err("a pool needs the type and the image of its machines".to_owned());
        }
        let known = self.provider.options().concat();
        if let Some(name) = self.options.keys().find(|name| !known.contains(&name.as_str())) {
            return Err(format!("this provider has no option {name:?}; it has: {}", known.join(", ")));
        }
        for (name, value) in &self.options {
            let wanted = match name.as_str() {
                "disk" if !value.parse().is_ok_and(|gib: u32| gib > 0) => "a size in GiB, such as 30",
                "public_ip" if value.parse::<bool>().is_err() => "true or false",
                "network" | "firewall" if value.parse::<u64>().is_err() => "the number that is its ID at Hetzner",
                _ => continue,
            };
            return Err(format!("the option {name} is {value:?}, and must be {wanted}"));
        }
        match self.endpoint.as_ref().filter(|url| !url.starts_with("https://") && !url.starts_with("http://")) {
            Some(url) => Err(format!("the endpoint {url:?} is not a URL; begin it with https://")),
            None => Ok(()),
        }
    }

    /// Whether one list has the machines of both templates. EC2 has an API for each region.
    pub fn is_listed_with(&self, other: &Self) -> bool {
        self.provider == other.provider && (self.provider != Provider::Ec2 || self.region == other.region)
    }
}

/// What a machine is about to do. The intention is stored before the provider is called.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum MachineStage {
    /// The provider may have been asked for it.
    Wanted,
    /// The provider has it, but it has not joined.
    Starting,
    /// It is a host of the cluster.
    Joined,
    /// It gets no servos any more, and is given back when it has none.
    Leaving,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PoolMachine {
    pub name: HostName,
    pub stage: MachineStage,
    /// Since when it is in this stage.
    pub since: Timestamp,
    /// The provider's id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The template that it was made from.
    pub version: u64,
    /// The machine with an older template whose place it takes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<HostName>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoolSettings {
    pub template: MachineTemplate,
    pub min: u32,
    pub max: u32,
    /// The access key of EC2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// The secret key of EC2, or the API token of the others.
    pub secret: Secret,
    /// Higher for each template.
    pub version: u64,
    /// Only tell what would be done.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PoolEvent {
    pub at: Timestamp,
    pub text: String,
}

/// A pool with its machines. JSON, so that it can have more fields later.
#[wire(kind = 72, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoolRow {
    pub name: String,
    #[legacy_json]
    pub settings: PoolSettings,
    #[legacy_json]
    pub machines: Vec<PoolMachine>,
    /// Why the provider gives no machine at the moment.
    #[legacy_json]
    pub trouble: Option<Trouble>,
    /// Why the provider does not list or end machines.
    #[legacy_json]
    pub unreachable: Option<String>,
    /// Oldest first.
    #[legacy_json]
    pub events: VecDeque<PoolEvent>,
}

impl PoolRow {
    pub const MOST_POOLS: usize = 20;
    pub const MOST_MACHINES: u32 = 100;
    pub const MOST_EVENTS: usize = 50;
    /// After so many failures in a row, people must look: a create that fails for ever may close the account.
    pub const GIVES_UP_AFTER: u32 = 6;
    /// A lack of capacity passes, so it only counts up to this many failures, which gives a try every eight minutes.
    pub const MOST_SOLD_OUT: u32 = 3;
    /// A machine that has not joined after this time will not.
    pub const JOINS_WITHIN: Duration = Duration::from_secs(15 * 60);
    /// With the cluster's name, it must fit into the 63 characters of a label at Hetzner.
    pub const LONGEST_NAME: usize = 22;

    /// The machines that are not on their way out.
    pub fn staying(&self) -> impl Iterator<Item = &PoolMachine> {
        self.machines.iter().filter(|machine| machine.stage != MachineStage::Leaving)
    }

    /// The machine that has not joined yet. They come one at a time.
    pub fn coming(&self) -> Option<&PoolMachine> {
        self.staying().find(|machine| machine.stage != MachineStage::Joined)
    }

    pub fn has_given_up(&self) -> bool {
        self.trouble.as_ref().is_some_and(|trouble| trouble.failures >= Self::GIVES_UP_AFTER)
    }

    /// Whether another machine is coming, or could be asked for.
    pub fn may_grow(&self) -> bool {
        let joined = self.staying().filter(|machine| machine.stage == MachineStage::Joined).count();
        joined < self.settings.max as usize && !self.settings.dry_run && !self.has_given_up()
    }

    /// Whether the events of the last hour have this text.
    pub fn was_told_lately(&self, text: &str, now: Timestamp) -> bool {
        self.events.iter().any(|event| event.text == text && now.since(event.at).as_secs() < 3600)
    }

    /// Whether the provider may be asked for a machine again.
    pub fn may_create(&self, now: Timestamp) -> bool {
        self.trouble.as_ref().is_none_or(|trouble| {
            let pause = crate::backoff(trouble.failures.saturating_add(1), Duration::from_secs(60), Duration::MAX);
            !self.has_given_up() && now.since(trouble.at) >= pause
        })
    }
}

/// What became of a machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PoolChange {
    /// Another machine is wanted.
    Want {
        replaces: Option<HostName>,
    },
    /// The provider has made it.
    Made {
        machine: HostName,
        id: String,
    },
    Joined {
        machine: HostName,
    },
    /// It is drained, and then given back.
    Leave {
        machine: HostName,
    },
    /// The provider does not have it any more.
    Gone {
        machine: HostName,
    },
    /// The provider has refused a machine, or the machine has not joined.
    Failed {
        error: String,
    },
    /// The provider does not list or end machines, or does again.
    Reached {
        error: Option<String>,
    },
    /// Nothing but an event, such as what a dry run would do.
    Told,
    /// The provider has no such machine at the moment.
    SoldOut {
        error: String,
    },
}
