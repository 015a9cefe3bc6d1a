//! Data in and out: dumps of databases, and the files of volumes.

use std::io;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt as _, stream};
use http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use pontoon_api::data::services::{ImportService, Service};
use pontoon_api::operations::Operation;
use pontoon_api::query::{ImportQuery, SnapshotQuery};
use pontoon_api::states::OperationState;
use pontoon_model::operations::ImportSource;
use pontoon_model::{Capability, DumpFormat, FileType, MemoryBytes, OperationId, ServiceSettings};

use super::action;
use crate::dump::Transfer;
use crate::pages::operations;
use crate::pages::prelude::*;
use crate::upload;

/// After that, the import gives up by itself.
const START_TIMEOUT: Duration = Duration::from_secs(120);
/// How long the cluster may take to say why an import takes no more input.
const REASON_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn routes() -> Routes {
    vec![
        ("/apps/{app}/data/export", post(export_dump)),
        ("/apps/{app}/data/import", post(import_dump)),
        ("/apps/{app}/data/files", get(files).post(import_volume)),
        ("/apps/{app}/data/archive", get(export_files)),
    ]
}

pub(super) fn dumps(service: &Service) -> Markup {
    if !service.supports.contains(&Capability::Transfer) || !service.is_running() || !may(Endpoint::RunOneOff) {
        return html! {};
    }
    let import = action(Endpoint::ImportService, &service.name, "import", "Import").fields([
        Field::switch("replace", ui::controls::REPLACE_DATA, false).hint(
            "Its apps lose their connections, and everything they have stored. Without this, a database that has any \
             data refuses the import.",
        ),
        Field::secret("secret_url", "URL of a running database").wide(),
        Field::file("dump", "Or a dump").hint("SQL, gzipped or not, or that of `pg_dump -Fc`.").wide(),
    ]);
    // Not a `Form`, which a script would send: the browser itself must save the answer.
    let export =
        html! { form method="post" action={ "/apps/" (service.name) "/data/export" } { button { "Download a dump" } } };
    let import = html! { @if service.standby_of.is_none() { (import.dialog("Keep this page open until the dump is uploaded.")) } };
    card("Import and export")
        .about("Dumps stream between your browser and the database.")
        .action(export)
        .action(import)
        .show("")
}

async fn with_dumps(api: &Api, app: &AppName) -> Answer<Service> {
    let found = Some(super::find(api, app).await?).filter(|service| service.supports.contains(&Capability::Transfer));
    found.ok_or_else(|| Failure::invalid(format!("{app} cannot import or export dumps. Use its snapshots.")))
}

pub(crate) fn download(name: String, body: Body) -> Response {
    (
        [
            (CONTENT_TYPE, "application/octet-stream".to_owned()),
            (CONTENT_DISPOSITION, format!("attachment; filename=\"{name}\"")),
        ],
        body,
    )
        .into_response()
}

/// If the export fails halfway, so does the download.
async fn export_dump(api: Api, Path(app): Path<AppName>) -> Answer<Response> {
    let (format, ending) = match with_dumps(&api, &app).await?.kind.as_str() {
        ServiceSettings::POSTGRES => (DumpFormat::Custom, "dump"),
        ServiceSettings::VALKEY => (DumpFormat::Plain, "rdb"),
        _ => (DumpFormat::Gzip, "sql.gz"),
    };
    let mut transfer = Transfer::export(&api, &app, format).await?;
    let first =
        transfer.next().await?.ok_or_else(|| Failure::invalid("The export is empty. Read the database's logs."))?;
    let rest = stream::try_unfold(transfer, |mut transfer| async {
        let next = transfer.next().await.map_err(|failure| io::Error::other(failure.message))?;
        io::Result::Ok(next.map(|bytes| (bytes, transfer)))
    });
    Ok(download(format!("{app}.{ending}"), Body::from_stream(stream::iter([Ok(first)]).chain(rest))))
}

async fn import_dump(mut form: Submitted, Path(app): Path<AppName>, request: Request) -> Answer<Done> {
    let (source, body) = match (upload::stream(&mut form, request).await?, form.text("secret_url")) {
        (Some(dump), None) => (ImportSource::Dump, dump),
        (None, Some(url)) if url.contains("://") && !url.contains(char::is_control) => {
            (ImportSource::Url, (url + "\n").into())
        }
        _ => {
            return Err(Failure::of_field(
                "secret_url",
                "Either enter a URL such as postgresql://USER:PASSWORD@HOST/DATABASE, or choose a dump.",
            ));
        }
    };
    let id = form
        .send(call::import_service(&app, &ImportService { source, replace: form.is_on("replace") }))
        .await?
        .operation;
    let id = id.ok_or_else(|| Failure::internal("the import has no operation"))?;
    let api = &form.api;
    let mut unsent = Unsent(Some((api.clone(), id)));
    let Some(input) = poll(api, id, START_TIMEOUT, |operation| operation.input.is_some()).await?.input else {
        return operations::follow(Some(id));
    };
    let mut transfer = Transfer::import(api, &app, input, body).await?;
    let sent = transfer.finish().await;
    // An import that fails takes no more input, and says why.
    if sent.is_err() && poll(api, id, REASON_TIMEOUT, |_| false).await?.state == OperationState::Running {
        sent?;
    }
    unsent.0 = None;
    operations::follow(Some(id))
}

/// Cancels an import whose upload has broken off. Otherwise it would wait for its dump, and keep the next one out.
struct Unsent(Option<(Api, OperationId)>);

impl Drop for Unsent {
    fn drop(&mut self) {
        if let Some((api, id)) = self.0.take() {
            // Refused if it has ended.
            pontoon_kit::spawn(async move { api.send(call::cancel_operation(id)).await });
        }
    }
}

/// The operation once it has ended or `is_ready`, or else after `limit`.
async fn poll(api: &Api, id: OperationId, limit: Duration, is_ready: fn(&Operation) -> bool) -> Answer<Operation> {
    let began = Instant::now();
    loop {
        let operation = api.send(call::show_operation(id)).await?;
        if operation.state != OperationState::Running || is_ready(&operation) || began.elapsed() > limit {
            return Ok(operation);
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

pub(super) fn import_form(app: &AppName, volume: &str) -> Markup {
    let form =
        action(Endpoint::ImportVolume, app, "files", "Import").hidden("item", volume).subject(format!("into {volume}"));
    let form = form.fields([Field::file("archive", "Archive").hint("tar, tar.gz or tar.zst").required().wide()]);
    form.ask("The archive replaces the whole volume, and the app restarts. Its current files are set aside.")
}

async fn import_volume(mut form: Submitted, Path(app): Path<AppName>, request: Request) -> Answer<Done> {
    let archive = crate::typed::required("archive", upload::stream(&mut form, request).await?)?;
    form.api.upload(call::import_volume(&app, &form.get::<String>("item")?, &ImportQuery::default()), archive).await?;
    done(Tab::Data.of(&app), "")
}

fn chosen() -> Answer<SnapshotQuery> {
    let query = visit::query();
    Ok(SnapshotQuery { snapshot: query.count("snapshot")?, path: query.raw("path").to_owned() })
}

async fn files(api: Api, Path(app): Path<AppName>) -> Answer<Markup> {
    let chosen = chosen()?;
    let files = api.send(call::list_snapshot_files(&app, &chosen)).await?;
    let to = |page, path: &str| {
        format!(
            "/apps/{app}/data/{page}?snapshot={}&path={}",
            chosen.snapshot,
            text::in_query(path.trim_start_matches('/'))
        )
    };
    let list = List::new("files", &files, |file| file.name.clone()).or(Icon::Folder, "This folder is empty.").table(&["Name", "Size", "Changed", ""], |file| {
        let path = format!("{}/{}", chosen.path, file.name);
        html! {
            th.prose scope="row" { @if file.kind == FileType::Folder { a href=(to("files", &path)) { (file.name) "/" } } @else { (file.name) } }
            td { @if file.kind == FileType::File { (MemoryBytes(file.size)) } }
            td { (time(file.modified.0)) }
            td { div.actions { a.button href=(to("archive", &path)) { "Download" } } }
        }
    });
    // An import takes the files of one volume, without its folder.
    let whole = match &files[..] {
        _ if !chosen.path.is_empty() => Some(&chosen.path),
        [only] => Some(&only.name),
        _ => None,
    };
    let actions = html! {
        @if !chosen.path.is_empty() { a.button href=(to("files", chosen.path.rsplit_once('/').unwrap_or_default().0)) { "Up" } }
        @if let Some(path) = whole { a.button href=(to("archive", path)) { "Download all" } }
    };
    let title = format!("Snapshot {}: /{}", chosen.snapshot, chosen.path);
    Ok(Page::of_app(&app, Tab::Data).without_updates().show(
        card(&title)
            .about("Downloads are tar.zst archives. That of a volume can be imported into it.")
            .action(actions)
            .show(list),
    ))
}

async fn export_files(api: Api, Path(app): Path<AppName>) -> Answer<Response> {
    let chosen = chosen()?;
    Ok(download(
        format!("{app}-{}.tar.zst", chosen.snapshot),
        api.download(call::export_snapshot(&app, &chosen)).await?,
    ))
}
