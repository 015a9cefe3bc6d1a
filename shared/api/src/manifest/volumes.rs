//! `[volumes]`: the volumes by name, and two keys that apply to all of them.

use std::collections::BTreeMap;
use std::fmt;

use pontoon_model::{Failover, VolumeSettings};
use serde::Deserialize;
use serde::de::{self, Deserializer, MapAccess, Visitor};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VolumesSection {
    pub all: BTreeMap<String, VolumeSettings>,
    replicas: Option<i64>,
    failover: Option<Failover>,
}

impl VolumesSection {
    pub(super) fn replica(&self) -> Option<Failover> {
        (self.replicas == Some(2)).then(|| self.failover.unwrap_or_default())
    }

    pub(super) fn declines_replica(&self) -> bool {
        self.replicas == Some(1)
    }

    pub(super) fn check(&self) -> Result<(), String> {
        if self.replicas.is_some_and(|replicas| !(1..=2).contains(&replicas)) {
            return Err("replicas must be 1 or 2".into());
        }
        if self.failover.is_some() && self.replica().is_none() {
            return Err("failover needs replicas = 2".into());
        }
        if self.all.is_empty() && self.replica().is_some() {
            return Err("has replicas, but no volume; add one, such as data = { path = \"/data\" }".into());
        }
        if self.all.len() > VolumeSettings::MOST {
            return Err(format!("has more than {}", VolumeSettings::MOST));
        }
        for (name, volume) in &self.all {
            volume.check(name)?;
            if let Some((other, _)) = self.all.iter().find(|(other, known)| *other < name && known.path == volume.path)
            {
                return Err(format!("{other} and {name} have the same path"));
            }
        }
        Ok(())
    }
}

impl<'de> Deserialize<'de> for VolumesSection {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self::default())
    }
}

impl<'de> Visitor<'de> for VolumesSection {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a table of volumes")
    }

    /// A volume may have the name of either key.
    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(name) = map.next_key::<String>()? {
            if !matches!(name.as_str(), "replicas" | "failover") {
                self.all.insert(name, map.next_value()?);
                continue;
            }
            match (name.as_str(), map.next_value()?) {
                (_, toml::Value::Table(table)) => {
                    drop(self.all.insert(name, table.try_into().map_err(de::Error::custom)?))
                }
                ("replicas", toml::Value::Integer(count)) => self.replicas = Some(count),
                ("failover", toml::Value::String(text)) => {
                    self.failover = Some(text.parse().map_err(de::Error::custom)?)
                }
                _ => return Err(de::Error::custom("write replicas = 2, and failover = \"manual\" or \"auto\"")),
            }
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::Manifest;

    #[test]
    fn replicas_and_failover_stand_beside_the_volumes_which_may_have_their_names() {
        let parse = |keys: &str| Manifest::parse(&format!("[volumes]\ndata = {{ path = \"/data\" }}\n{keys}"));
        for (keys, replica, volumes) in [
            ("replicas = 1", None, 1),
            ("replicas = 2", Some(Failover::Manual), 1),
            ("replicas = 2\nfailover = \"auto\"", Some(Failover::Auto), 1),
            ("replicas = { path = \"/a\" }\nfailover = { path = \"/b\" }", None, 3),
        ] {
            let settings = parse(keys).unwrap().settings();
            assert_eq!((settings.replica, settings.volumes.len()), (replica, volumes), "{keys}");
        }
        for (keys, why) in [
            ("replicas = 3", "1 or 2"),
            ("replicas = \"2\"", "write replicas = 2"),
            ("failover = \"auto\"", "needs replicas = 2"),
            ("replicas = 2\nfailover = \"automatic\"", "\"manual\" or \"auto\""),
        ] {
            assert!(parse(keys).unwrap_err().contains(why), "{keys}");
        }
        assert!(Manifest::parse("[volumes]\nreplicas = 2").unwrap_err().contains("no volume"));
    }
}
