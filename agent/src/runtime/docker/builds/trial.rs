//! Runs a [`Trial`], such as the test restore of a dump. Like a build, it reserves no memory, and is the first that the kernel ends.

use std::collections::VecDeque;

use bollard::models::{ContainerCreateBody, HealthConfig, HostConfig};
use bollard::query_parameters::StartContainerOptions;
use futures_util::StreamExt;
use pontoon_model::{CpuMillis, MemoryBytes, Size};

use super::build::OOM_SCORE;
use crate::runtime::docker::DockerRuntime;
use crate::runtime::docker::containers::admission::{self, Allowance};
use crate::runtime::docker::containers::limits::{BUILD_CPU_SHARES, LOG_FILE, limits, log_config};
use crate::runtime::docker::containers::{labels, logs};
use crate::runtime::docker::engine::unreachable;
use crate::runtime::{RuntimeError, Trial};

/// Enough for a database server with its default settings, and rows of some hundred MB.
const SIZE: Size = Size { memory: MemoryBytes::mib(1024), cpu: CpuMillis(1000) };
const LINES_KEPT: usize = 3;

impl DockerRuntime {
    pub(in crate::runtime::docker) async fn try_in_container(&self, trial: Trial) -> Result<(), RuntimeError> {
        let name = format!("pontoon-{}-trial-{:08x}", self.settings.cluster, rand::random::<u32>());
        let result = trial.cancel.run_until_cancelled(self.run_to_end(&name, &trial)).await;
        self.remove_container(&name).await.map_err(unreachable)?;
        result.unwrap_or_else(|| Err(RuntimeError::Unusable("it was stopped".into())))
    }

    async fn run_to_end(&self, name: &str, trial: &Trial) -> Result<(), RuntimeError> {
        let image = self.inspect(trial.servo).await?.and_then(|container| container.image);
        let image = image.ok_or_else(|| RuntimeError::Unusable(format!("servo {} is gone", trial.servo)))?;
        // So that it is removed if the agent is killed meanwhile.
        let mut labels = labels::own(&self.settings);
        labels.insert(labels::BUILD.into(), "trial".into());
        let body = ContainerCreateBody {
            image: Some(image),
            user: Some(trial.user.into()),
            entrypoint: Some(["sh", "-c", trial.script, "pontoon", trial.argument].map(str::to_owned).into()),
            cmd: Some(Vec::new()),
            working_dir: Some("/tmp".into()),
            healthcheck: Some(HealthConfig { test: Some(vec!["NONE".into()]), ..Default::default() }),
            labels: Some(labels),
            host_config: Some(HostConfig {
                binds: Some(vec![format!("{}:/trial:ro", trial.file.display())]),
                network_mode: Some("none".into()),
                log_config: Some(log_config(LOG_FILE)),
                cpu_shares: Some(BUILD_CPU_SHARES.into()),
                oom_score_adj: Some(OOM_SCORE),
                ..limits(SIZE, self.limits)
            }),
            ..Default::default()
        };
        let allowance = Allowance::of_servo(&self.settings, &Default::default());
        admission::create(&self.engine, name, body, &allowance).await.map_err(unreachable)?;
        self.engine.start_container(name, None::<StartContainerOptions>).await.map_err(unreachable)?;
        let (mut output, mut last) = (logs::read(&self.engine, name, None, None, true), VecDeque::new());
        while let Some(Ok(line)) = output.next().await {
            last.push_back(line.text);
            last.drain(..last.len().saturating_sub(LINES_KEPT));
        }
        match super::build::wait_for_exit(&self.engine, name).await? {
            (0, _) => Ok(()),
            (_, true) => Err(RuntimeError::Unusable(format!(
                "it needs more than the {} of memory that a test gets",
                SIZE.memory
            ))),
            (code, _) => Err(RuntimeError::Unusable(format!("{} (exit code {code})", Vec::from(last).join(" ")))),
        }
    }
}
