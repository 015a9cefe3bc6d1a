//! The kinds of bodies that the table of endpoints names, besides plain JSON. They exist only as types.

use std::marker::PhantomData;

/// A JSON array that takes a [`ListQuery`](crate::list::ListQuery).
pub struct List<T>(PhantomData<T>);
/// `T` with status 200 if the work is done, or 202 while it continues.
pub struct Progress<T>(PhantomData<T>);
/// A stream with one JSON object per line.
pub struct Lines<T>(PhantomData<T>);
/// [`Lines`] of output that take a [`LogFilter`](crate::observability::logs::LogFilter).
pub struct Log;
/// A stream of server-sent events.
pub struct Events;
/// Any file.
pub struct Binary;
/// A tar archive.
pub struct Tar;
/// Plain text.
pub struct Text;
/// The connection becomes a WebSocket.
pub struct WebSocket;
/// A response in git's smart HTTP protocol.
pub struct Git;

/// A request body: an archive of a source.
pub struct Archive;
/// A request body: a [`DryRun`](crate::dry_run::DryRun) as one line of JSON, followed by the archives of its deploys.
pub struct Changes;
/// A request body: what the host of a repository sends after a push.
pub struct PushEvent;
