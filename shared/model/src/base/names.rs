//! Names that users choose. They are validated when parsed, so later code can rely on them.

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;

use ecow::EcoString;
use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// An invalid name. The error is a sentence for the user, with the rule for such names.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{what} {given:?} is not valid: {rule}")]
pub struct InvalidName {
    /// What was being named, e.g. `app name`.
    pub what: &'static str,
    /// The given text, shortened.
    pub given: String,
    pub rule: &'static str,
}

fn is_label(text: &str, max: usize, dots: bool) -> bool {
    let inner = |c: u8| c.is_ascii_lowercase() || c.is_ascii_digit() || c == b'-' || (dots && c == b'.');
    let edge = |c: u8| c.is_ascii_lowercase() || c.is_ascii_digit();
    let bytes = text.as_bytes();
    match (bytes.first(), bytes.last()) {
        (Some(&first), Some(&last)) => {
            bytes.len() <= max && edge(first) && edge(last) && bytes.iter().all(|&c| inner(c)) && !text.contains("..")
        }
        _ => false,
    }
}

fn hyphenated(text: &str) -> Cow<'_, str> {
    match text.contains(|c: char| c.is_ascii_uppercase() || c == '_') {
        true => Cow::Owned(text.to_ascii_lowercase().replace('_', "-")),
        false => Cow::Borrowed(text),
    }
}

/// Deserializes a name without allocating a `String` first: names are in nearly every command and row.
struct NameVisitor<T> {
    what: &'static str,
    parse: fn(&str) -> Result<T, InvalidName>,
}

impl<T> Visitor<'_> for NameVisitor<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.what)
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<T, E> {
        (self.parse)(text).map_err(E::custom)
    }
}

macro_rules! names {
    ($($(#[$doc:meta])* $name:ident, $what:literal, $max:literal, $dots:literal, $rule:literal $(, $normalize:ident)?;)*) => {$(
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(EcoString);

        impl $name {
            /// In bytes.
            pub const MAX_LEN: usize = $max;

            /// Fails if `text` is not valid for this kind of name.
            pub fn new(text: &str) -> Result<Self, InvalidName> {
                $(let text = &*$normalize(text);)?
                if is_label(text, $max, $dots) {
                    Ok(Self(EcoString::from(text)))
                } else {
                    Err(InvalidName { what: $what, given: text.chars().take(80).collect(), rule: $rule })
                }
            }

            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(&self.0, f)
            }
        }

        impl FromStr for $name {
            type Err = InvalidName;
            fn from_str(text: &str) -> Result<Self, InvalidName> {
                Self::new(text)
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(&self.0)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                deserializer.deserialize_str(NameVisitor { what: $what, parse: Self::new })
            }
        }
    )*};
}

names! {
    /// Name of an app; it is also the first label of the app's default host name.
    AppName, "app name", 40, false, "use 1 to 40 of a-z, 0-9 and -, with a letter or digit first and last";
    /// Name of a process type of an app, such as `web` or `worker`. `Celery_Worker`, as other platforms allow it, becomes
    /// `celery-worker`.
    ProcessName, "process name", 30, false, "use 1 to 30 of a-z, 0-9 and -, with a letter or digit first and last", hyphenated;
    /// Name of a project; it begins the names of its apps.
    ProjectName, "project name", 40, false, "use 1 to 40 of a-z, 0-9 and -, with a letter or digit first and last";
    /// Name of a site: a place whose machines tend to fail together, such as `aws.us-east-1a` or `home.attic`.
    SiteName, "site name", 60, true, "use 1 to 60 of a-z, 0-9, - and ., as in aws.us-east-1a";
    /// Name of a machine with an agent; unique in the cluster.
    HostName, "host name", 60, true, "use 1 to 60 of a-z, 0-9, - and ., with a letter or digit first and last";
    /// Name of a controller; its Raft id is a `ControllerId`.
    ControllerName, "controller name", 60, true, "use 1 to 60 of a-z, 0-9, - and ., with a letter or digit first and last";
    /// Name of a balancer; unique in the cluster.
    BalancerName, "balancer name", 60, true, "use 1 to 60 of a-z, 0-9, - and ., with a letter or digit first and last";
}

/// Lowercase letters and digits, with a hyphen for everything else.
pub fn slug(text: &str) -> String {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    words.collect::<Vec<_>>().join("-").to_ascii_lowercase()
}

impl ProjectName {
    /// The project of all apps that were not deployed as part of another one.
    pub fn of_other_apps() -> Self {
        Self("default".into())
    }
}

impl From<&AppName> for ProjectName {
    fn from(name: &AppName) -> Self {
        Self(name.0.clone())
    }
}

impl From<&ProjectName> for AppName {
    fn from(name: &ProjectName) -> Self {
        Self(name.0.clone())
    }
}

impl ProcessName {
    /// The process type that receives HTTP traffic.
    pub fn web() -> Self {
        Self(EcoString::inline("web"))
    }

    /// The process type of a service, which only links reach.
    pub fn server() -> Self {
        Self(EcoString::inline("server"))
    }

    /// The process type that takes TCP connections other than HTTP.
    pub fn tcp() -> Self {
        Self(EcoString::inline("tcp"))
    }

    /// The process type whose command runs once before a new release starts, unless it is scaled above 0.
    pub fn release() -> Self {
        Self(EcoString::inline("release"))
    }

    /// The process type of the one-off that checks a new release before traffic moves to it.
    pub fn postdeploy() -> Self {
        Self(EcoString::inline("postdeploy"))
    }

    /// The process type of one-offs that run on a schedule.
    pub fn cron() -> Self {
        Self(EcoString::inline("cron"))
    }

    /// The process type of the one-off that loads a dump of a service.
    pub fn restore() -> Self {
        Self(EcoString::inline("restore"))
    }

    /// The process type of one-offs that people run.
    pub fn run() -> Self {
        Self(EcoString::inline("run"))
    }

    /// Whether servos of this type take TCP connections other than HTTP: `tcp`, or `tcp-NAME` if an app has several.
    pub fn is_tcp(&self) -> bool {
        self.0.strip_prefix("tcp").is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_keep_to_their_rule() {
        for good in ["a", "guestbook", "my-app-2", "0day"] {
            assert!(AppName::new(good).is_ok(), "{good}");
        }
        for bad in ["", "-a", "a-", "A", "a_b", "a.b", "ä", "a b", &"x".repeat(41)] {
            assert!(AppName::new(bad).is_err(), "{bad}");
        }
        assert!(SiteName::new("aws.us-east-1a").is_ok());
        assert!(SiteName::new("aws..x").is_err());
    }

    #[test]
    fn process_types_are_named_as_on_other_platforms() {
        for (given, name) in [("celery_worker", "celery-worker"), ("Web", "web"), ("web", "web")] {
            assert_eq!(given.parse::<ProcessName>().unwrap().as_str(), name);
        }
        assert!("_worker".parse::<ProcessName>().is_err());
        assert!("My_App".parse::<AppName>().is_err());
    }

    #[test]
    fn the_name_of_a_process_type_says_what_it_takes() {
        for (name, tcp) in [("tcp", true), ("tcp-mqtt", true), ("tcpdump", false), ("web", false), ("a-tcp", false)] {
            assert_eq!(ProcessName::new(name).unwrap().is_tcp(), tcp, "{name}");
        }
        assert!(ProcessName::tcp() <= ProcessName::new("tcp-0").unwrap(), "the first of them");
    }

    #[test]
    fn a_refused_name_says_the_rule() {
        let error = AppName::new("My App").unwrap_err().to_string();
        assert!(error.contains("\"My App\"") && error.contains("a-z"), "{error}");
    }
}
