//! `healthcheck`

use std::time::Duration;

use anyhow::ensure;
use pontoon_api::manifest::MAX_HEALTH_TIMEOUT;
use pontoon_kit::shell;

use super::Node;

/// Many images install themselves at their first start.
const LEAST_TIMEOUT: Duration = Duration::from_secs(5 * 60);

pub(super) struct Health {
    pub(super) command: Option<String>,
    /// Whether the image's `HEALTHCHECK` counts.
    pub(super) is_of_image: bool,
    /// Until it must be ready: at least as long as in Docker, as far as the limit allows.
    pub(super) timeout: Duration,
}

impl Health {
    pub(super) fn of(mut check: Node, notes: &mut Vec<String>) -> anyhow::Result<Self> {
        let (test, is_disabled) = (check.take("test"), check.take("disable").parsed()?.unwrap_or(false));
        let (is_line, is_of_image) = (test.value.is_string(), !test.is_set() && !is_disabled);
        let mut test = test.texts()?;
        let is_off = is_disabled || test.first().is_none_or(|kind| kind == "NONE");
        if is_line {
            test.insert(0, "CMD-SHELL".into());
        }
        let command = shell::health_test(&test).filter(|_| !is_off);
        ensure!(
            is_off || command.is_some(),
            "{}.test must begin with CMD, CMD-SHELL or NONE, followed by the command",
            check.path
        );
        let [interval, own_timeout, start_interval] =
            ["interval", "timeout", "start_interval"].map(|key| check.take(key));
        if interval.is_set() || own_timeout.is_set() || start_interval.is_set() {
            notes.push("health checks run every second until they pass and then every 30 s, and may take 30 s".into());
        }
        let tries = interval
            .duration()?
            .unwrap_or(Duration::from_secs(30))
            .saturating_mul(check.take("retries").parsed()?.unwrap_or(3));
        let timeout = check.take("start_period").duration()?.unwrap_or_default().saturating_add(tries);
        notes.extend(check.ignored());
        Ok(Self { command, is_of_image, timeout: timeout.clamp(LEAST_TIMEOUT, MAX_HEALTH_TIMEOUT) })
    }
}
