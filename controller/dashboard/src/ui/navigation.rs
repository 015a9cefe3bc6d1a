//! The pages in the sidebar and the tabs of an app. The search finds them by name and by their keywords.

use pontoon_api::Endpoint;
use pontoon_model::AppName;

use super::Icon;
use crate::visit::{Subject, may, subject};

pub(crate) struct Place {
    pub(crate) path: &'static str,
    pub(crate) name: &'static str,
    pub(crate) icon: Icon,
    /// Without access to this, it is not offered.
    needs: Endpoint,
    pub(crate) keywords: &'static str,
}

impl Place {
    pub(crate) fn is_open(&self) -> bool {
        may(self.needs)
    }
}

macro_rules! places {
    ($kind:ident { $($variant:ident: $path:literal, $name:literal, $icon:ident, $needs:ident, $keywords:literal;)* }) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum $kind { $($variant,)* }

        impl $kind {
            pub(crate) const ALL: &[Self] = &[$(Self::$variant,)*];

            pub(crate) fn place(self) -> Place {
                match self {
                    $(Self::$variant => Place { path: $path, name: $name, icon: Icon::$icon, needs: Endpoint::$needs, keywords: $keywords },)*
                }
            }
        }
    };
}

places!(Section {
    Overview: "/", "Overview", Map, ShowStatus, "home sites status problems";
    Apps: "/apps", "Apps", App, ListApps, "applications deployments deploys websites";
    Projects: "/projects", "Projects", Folder, ListProjects, "compose members quota lock network";
    Data: "/data", "Databases", Database, ListServices, "storage disks volumes services postgres standby replicas";
    Templates: "/templates", "Templates", Grid, SearchTemplates, "gallery catalogue";
    Operations: "/operations", "Operations", Clock, ListOperations, "tasks progress cancel";
    Trash: "/trash", "Trash", Archive, ListTrash, "deleted undo restore";
    Machines: "/hosts", "Machines", Machine, ListHosts, "servers nodes hosts controllers balancers network join";
    Pools: "/pools", "Cloud pools", Cloud, ListPools, "cloud ec2 hetzner digitalocean";
    Https: "/https", "HTTPS", Lock, ShowAcme, "base domain certificates acme tls ssl";
    Backups: "/backups", "Backups", Archive, ShowBackups, "s3";
    Alerts: "/alerts", "Alerts", Bell, ListWebhooks, "webhooks notifications slack mail";
    LogDrains: "/log-drains", "Log drains", Lines, ListLogDrains, "syslog";
    People: "/people", "People", People, ListUsers, "users invite team sso sign-in allowlist second factor";
    Tokens: "/tokens", "Tokens", Key, ListTokens, "api keys";
    Activity: "/activity", "Activity", Pulse, ShowAudit, "audit log history changes";
    Account: "/account", "Account", Person, ShowAccount, "password totp 2fa second factor sessions";
    Manual: "/manual", "Manual", Lines, ShowOpenApi, "docs documentation help guide tutorial";
    Reference: "/reference", "API", Code, ShowOpenApi, "rest reference docs";
});

impl Section {
    /// Its heading in the sidebar.
    pub(super) fn group(self) -> &'static str {
        match self {
            Self::Overview
            | Self::Apps
            | Self::Projects
            | Self::Data
            | Self::Templates
            | Self::Operations
            | Self::Trash => "",
            Self::Machines | Self::Pools | Self::Https | Self::Backups | Self::Alerts | Self::LogDrains => "Cluster",
            Self::People | Self::Tokens | Self::Activity | Self::Account => "Access",
            Self::Manual | Self::Reference => "Help",
        }
    }
}

places!(Tab {
    Overview: "", "Overview", App, ShowApp, "servos containers shell console restart terminal";
    Deploy: "/deploy", "Deploy", Branch, ShowGit, "git repository image previews";
    Releases: "/releases", "Releases", Layers, ListReleases, "deployments history rollback builds canary";
    Logs: "/logs", "Logs", Lines, AppLogs, "output";
    Metrics: "/metrics", "Metrics", Pulse, AppHistory, "charts";
    Variables: "/variables", "Variables", Key, ShowEnv, "environment config secrets";
    Scaling: "/scaling", "Scaling", Grid, ShowAutoscale, "autoscaling autoscale memory";
    Jobs: "/jobs", "Jobs", Clock, ListJobs, "cron run";
    Domains: "/domains", "Domains", Globe, ListDomains, "dns ports";
    Traffic: "/traffic", "Traffic", Lock, ShowTraffic, "maintenance password allowlist";
    Data: "/data", "Data", Database, ShowData, "storage disks database volumes snapshots restore";
    Settings: "/settings", "Settings", Folder, ShowLimits,
        "labels delete destroy lock limits start build command health";
});

impl Tab {
    /// For the app or database of this page.
    pub(crate) fn is_open(self) -> bool {
        self.place().is_open() && self.fits(subject())
    }

    pub(crate) fn fits(self, subject: Subject) -> bool {
        match subject {
            Subject::App => true,
            Subject::Database => !matches!(self, Self::Deploy | Self::Domains | Self::Traffic),
            Subject::Data => self == Self::Data,
        }
    }

    pub(crate) fn of(self, app: &AppName) -> String {
        format!("/apps/{app}{}", self.place().path)
    }
}
