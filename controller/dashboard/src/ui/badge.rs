//! States in words, with a sign and a colour that say the same.

use std::fmt::Display;

use maud::{Markup, html};
use pontoon_api::problems::Severity;
use pontoon_api::states;

use super::Icon;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tone {
    Neutral,
    Good,
    Busy,
    Warning,
    Bad,
}

impl Tone {
    pub(crate) fn good_if(is_good: bool) -> Self {
        if is_good { Self::Good } else { Self::Bad }
    }

    pub(crate) fn class(self) -> &'static str {
        match self {
            Self::Neutral => "neutral",
            Self::Good => "good",
            Self::Busy => "busy",
            Self::Warning => "warning",
            Self::Bad => "bad",
        }
    }

    pub(crate) fn icon(self) -> Icon {
        match self {
            Self::Neutral => Icon::Circle,
            Self::Good => Icon::Good,
            Self::Busy => Icon::Clock,
            Self::Warning => Icon::Warning,
            Self::Bad => Icon::Bad,
        }
    }
}

pub(crate) fn badge(tone: Tone, text: impl Display) -> Markup {
    html! { span.badge.(tone.class()) { @if tone != Tone::Neutral { (tone.icon()) } (text.to_string()) } }
}

/// A state of the API.
pub(crate) trait Rated: Display {
    fn tone(&self) -> Tone;

    fn badge(&self) -> Markup {
        badge(self.tone(), self.to_string().replace(['-', '_'], " "))
    }
}

impl Rated for Severity {
    fn tone(&self) -> Tone {
        if *self == Self::Critical { Tone::Bad } else { Tone::Warning }
    }
}

/// What is not listed is on its way to another state.
macro_rules! tones {
    ($($name:ident: $($tone:ident [$($state:ident)*]),*;)*) => {$(
        impl Rated for states::$name {
            fn tone(&self) -> Tone {
                match self {
                    $($(Self::$state => Tone::$tone,)*)*
                    _ => Tone::Busy,
                }
            }
        }
    )*};
}

tones! {
    BuildState: Good [Succeeded], Bad [Failed];
    CommitState: Good [Deployed], Bad [Failed], Warning [NeedsApproval], Neutral [Unchanged Removed Skipped];
    DeploymentState: Good [Done], Bad [Failed];
    HostState: Good [Up], Bad [Suspect Lost LowDisk DockerSilent FirewallFlushed Revoked], Neutral [Drained];
    MemberState: Good [Serving Streaming], Bad [Isolated Down Broken Lost], Warning [Behind Stopped];
    NetworkWay: Good [Direct Reverse], Neutral [Plain], Warning [Relayed], Bad [Unreachable];
    OperationState: Good [Done], Bad [Failed], Warning [Cancelled], Neutral [Pending];
    ProjectDeployState: Good [Done], Bad [Failed Cancelled];
    ReleaseState: Good [Live], Bad [Failed], Neutral [Replaced NeverLive];
    RunState: Good [Succeeded], Bad [Failed Lost], Warning [Skipped];
    ServiceState: Good [Ready], Bad [Failed Exited Lost Unhealthy], Neutral [Stopped];
    ServoState: Good [Ready], Bad [Exited Lost Unhealthy], Neutral [Gone];
    SideReleaseState: Good [Serving];
    StepState: Good [Done], Bad [Failed], Neutral [Unchanged Skipped];
}
