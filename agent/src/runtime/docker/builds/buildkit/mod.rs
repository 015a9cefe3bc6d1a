//! Builds images with the BuildKit in Docker (docs/decisions/0041). It is called through its own gRPC API, since Docker's endpoint for builds
//! drops the option `cgroup-parent`.

mod cgroup;
mod messages;
mod progress;
mod session;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, stream};
use http_body_util::Empty;
use hyper::client::conn::http2;
use hyper::{Uri, header};
use hyper_util::rt::{TokioExecutor, TokioIo};
use pontoon_model::{BuildSpec, CollectMap};
use tokio::net::UnixStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Request, Streaming};
use tonic_prost::ProstCodec;

use super::recipe::{Cause, Recipe, say};
use crate::host::bridge_rule::{BridgeRule, TemporaryRule};
use crate::host::mtu;
use crate::runtime::BuildJob;
use crate::runtime::docker::DockerRuntime;
use crate::runtime::docker::containers::limits::limits;
use crate::runtime::docker::engine::socket::{self, Failure, MAX_MESSAGE};
use crate::runtime::docker::network::bridge::DefaultBridge;
use crate::runtime::docker::storage::caches;
use cgroup::Cgroup;
use messages::{Named, SolveRequest, SolveResponse, Status};
use progress::Progress;
use session::Session;

/// Puts the result among Docker's images.
const EXPORTER: &str = "moby";
/// For the last lines of a build that has ended.
const OUTPUT_MARGIN: Duration = Duration::from_secs(5);

impl DockerRuntime {
    /// Returns the id of the image. Docker stops the build if this future is dropped.
    pub(super) async fn build_with_buildkit(&self, recipe: Recipe<'_>, job: &BuildJob) -> Result<String, Failure> {
        let (spec, id) = (&job.spec, format!("pontoon{:032x}", rand::random::<u128>()));
        let group = self.limit(job);
        if let Err(why) = &group {
            say(job, &format!("-----> This build has no limits of memory and CPU: {why}")).await;
        }
        let _rules = self.adapt_default_network(job).await;
        self.enclose_buildkit(spec).await?;
        caches::note_buildkit(&self.settings);
        let request = SolveRequest {
            id: id.clone(),
            exporter: EXPORTER.into(),
            exporters: vec![Named { name: EXPORTER.into() }],
            session: id.clone(),
            frontend: "dockerfile.v0".into(),
            options: self.options(&id, &recipe, spec, group.is_ok())?,
            cache: Some(()),
        };
        let Recipe { context, logins, .. } = recipe;
        let session = Session { context, logins, secrets: spec.env.clone(), log: job.output.clone() };
        let control = Control::connect().await.map_err(|why| format!("cannot connect to Docker's BuildKit: {why}"))?;
        let solved = beside_session(control.solve(request, job), session.serve(&control, &id)).await;
        let mut solved = solved.map_err(|error| Cause::explain(cause(error.message()), error.message()))?;
        Ok(solved.exported.remove("containerimage.digest").ok_or("Docker did not report which image it has built")?)
    }

    /// The same for all builds, since it is part of the key of each cached step. A host runs one build at a time.
    fn cgroup_name(&self) -> String {
        format!("pontoon-{}-{}-build", self.settings.cluster, self.settings.host)
    }

    fn limit(&self, BuildJob { spec, swap, .. }: &BuildJob) -> Result<Cgroup, String> {
        if !self.has_recent_buildkit() {
            return Err("its Dockerfile needs BuildKit, which has them only since Docker 23".into());
        }
        let tasks = limits(spec.size, self.limits).pids_limit.unwrap_or_default();
        Cgroup::create(cgroup::ROOT.as_ref(), &self.cgroup_name(), spec.size, *swap, tasks)
            .map_err(|error| format!("the agent cannot create a control group, for which it needs root: {error}"))
    }

    fn options(
        &self,
        id: &str,
        recipe: &Recipe<'_>,
        spec: &BuildSpec,
        is_limited: bool,
    ) -> std::io::Result<BTreeMap<String, String>> {
        let own = [
            ("context", session::context_url(id)),
            ("filename", recipe.path.to_owned()),
            // As Docker's client does. With containerd's image store, `default` prefers the registry's image.
            ("image-resolve-mode", if recipe.pulls { "pull" } else { "local" }.to_owned()),
            // Otherwise all apps of this host would share the cache of a path.
            ("build-arg:BUILDKIT_CACHE_MOUNT_NS", caches::mount_namespace(&self.settings, spec)?),
        ];
        // The names of extra hosts are part of the key of each cached step, and a Dockerfile cannot set them.
        let owner = spec.cache_owner.as_ref().map(|owner| ("add-hosts", format!("{owner}.pontoon.invalid=127.0.0.1")));
        let own = own.into_iter().chain(owner);
        let own = own.chain(is_limited.then(|| ("cgroup-parent", self.cgroup_name())));
        let arguments = recipe.arguments.iter().map(|(name, value)| (format!("build-arg:{name}"), value.clone()));
        Ok(arguments.chain(own.map(|(name, value)| (name.to_owned(), value))).collect_map())
    }

    /// BuildKit cannot use the network of the cluster.
    async fn adapt_default_network(&self, job: &BuildJob) -> Vec<TemporaryRule> {
        let (bridge, mut rules) = (DefaultBridge::of(&self.engine).await, Vec::new());
        if self.settings.blocks_metadata {
            match BridgeRule::BLOCK_METADATA.add_for_now(&bridge.interface).await {
                Ok(rule) => rules.push(rule),
                Err(why) => tracing::warn!(why, "this build can reach the metadata service of the cloud"),
            }
        }
        if let Some(mtu) = mtu::reduced().filter(|mtu| *mtu < bridge.mtu) {
            match BridgeRule::ClampMss.add_for_now(&bridge.interface).await {
                Ok(rule) => rules.push(rule),
                Err(why) => {
                    let advice = format!("If downloads hang, set \"mtu\": {mtu} in /etc/docker/daemon.json");
                    say(job, &format!("-----> Docker's MTU is larger than this host's, and {why}. {advice}")).await;
                }
            }
        }
        rules
    }
}

/// BuildKit closes a session whose health check is late, as on a busy host. By then a build mostly needs nothing more
/// from it, and one that does fails by itself.
async fn beside_session<T>(
    solving: impl Future<Output = tonic::Result<T>>,
    session: impl Future<Output = Result<(), Failure>>,
) -> tonic::Result<T> {
    let mut solving = std::pin::pin!(solving);
    tokio::select! {
        solved = &mut solving => return solved,
        ended = session => tracing::warn!(?ended, "BuildKit has closed the session of a running build"),
    }
    solving.await
}

fn cause(error: &str) -> Option<Cause> {
    let has = |parts: &[&str]| parts.iter().any(|part| error.contains(part));
    if has(&["exit code: 137", "cannot allocate memory"]) {
        Some(Cause::Killed)
    } else if has(&["exit code: "]) {
        None
    } else if has(&["failed to compute cache key", "failed to calculate checksum"]) {
        Some(Cause::MissingFile)
    } else {
        // Docker 20.10 says only that the image was not found.
        let is_image = has(&["source metadata", "pull access denied", "manifest", "failed to do request"])
            || (has(&["LLB definition"]) && error.ends_with(": not found"));
        is_image.then_some(Cause::BaseImage)
    }
}

/// A connection to BuildKit, which closes when this is dropped.
struct Control {
    sender: http2::SendRequest<tonic::body::Body>,
    _connection: AbortOnDropHandle<hyper::Result<()>>,
}

trait Socket: hyper::rt::Read + hyper::rt::Write + Send + Unpin {}

impl<T: hyper::rt::Read + hyper::rt::Write + Send + Unpin> Socket for T {}

impl Control {
    async fn connect() -> Result<Self, Failure> {
        let upgrade = hyper::Request::post("/grpc")
            .header(header::HOST, "docker")
            .header(header::CONNECTION, "Upgrade")
            .header(header::UPGRADE, "h2c");
        let socket: Box<dyn Socket> = match socket::send(upgrade.body(Empty::<Bytes>::new())?).await {
            Ok((response, _upgrading)) => Box::new(hyper::upgrade::on(response).await?),
            // Docker has announced the end of that path. Versions without it take HTTP/2 on their socket.
            Err(_) => {
                Box::new(TokioIo::new(UnixStream::connect(crate::runtime::docker::engine::connect::address()?).await?))
            }
        };
        // The trailers of a failed build have its steps and stack traces.
        let (sender, connection) = http2::Builder::new(TokioExecutor::new())
            .max_header_list_size(MAX_MESSAGE as u32)
            .handshake(socket)
            .await?;
        Ok(Self { sender, _connection: AbortOnDropHandle::new(pontoon_kit::spawn(connection)) })
    }

    /// A single message is a stream of one.
    async fn call<Asked, Answer>(
        &self,
        method: &str,
        request: Request<impl Stream<Item = Asked> + Send + 'static>,
    ) -> tonic::Result<Streaming<Answer>>
    where
        Asked: prost::Message + 'static,
        Answer: prost::Message + Default + 'static,
    {
        let mut sender = self.sender.clone();
        let service = tower::service_fn(move |request| sender.send_request(request));
        let mut client = tonic::client::Grpc::with_origin(service, Uri::from_static("http://docker"))
            .max_decoding_message_size(MAX_MESSAGE);
        let path = format!("/moby.buildkit.v1.Control/{method}").try_into().expect("it is a path");
        Ok(client.streaming(request, path, ProstCodec::default()).await?.into_inner())
    }

    /// Copies the progress to the build's log.
    async fn solve(&self, request: SolveRequest, job: &BuildJob) -> tonic::Result<SolveResponse> {
        let (name, mut progress) = (request.id.clone(), Progress::default());
        let solving = async {
            let answer = self.call("Solve", Request::new(stream::iter([request]))).await?.message().await?;
            answer.ok_or_else(|| tonic::Status::internal("BuildKit has not answered"))
        };
        let following = async {
            let mut all = self.call::<_, Status>("Status", Request::new(stream::iter([Named { name }]))).await?;
            while let Some(status) = all.message().await? {
                for line in progress.read(status) {
                    say(job, &line).await;
                }
            }
            Ok::<_, tonic::Status>(())
        };
        let solved = {
            let (mut solving, mut following) = (std::pin::pin!(solving), std::pin::pin!(following));
            tokio::select! {
                solved = &mut solving => {
                    let _ = tokio::time::timeout(OUTPUT_MARGIN, following).await;
                    solved
                }
                followed = &mut following => {
                    if let Err(error) = followed {
                        say(job, &format!("-----> The rest of the output is missing: {}", error.message())).await;
                    }
                    solving.await
                }
            }
        };
        for line in progress.finish() {
            say(job, &line).await;
        }
        solved
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_build_may_finish_long_after_its_session() {
        let solving = async {
            tokio::time::sleep(Duration::from_secs(600)).await;
            Ok("image")
        };
        assert_eq!(beside_session(solving, async { Err("closed".into()) }).await.unwrap(), "image");
    }
}
