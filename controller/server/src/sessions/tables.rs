//! Builds the tables that balancers receive: once per version for all sessions, and not at all while there are none,
//! since the routes of a million servos take 64 MB and half a second to build.

use std::sync::Arc;
use std::time::Duration;

use pontoon_core::{State, view};
use pontoon_kit::CancellationToken;
use pontoon_model::{EdgeTable, RouteTable, RouteVersion};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use pontoon_consensus::StateFeed;

/// After building a table, the task pauses for this many times as long, which limits it to a fifth of a core. While
/// many servos become ready one after the other, one table then covers several of them.
const PAUSE_FACTOR: u32 = 4;
/// Upper limit of that pause.
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// The table is kept this long after the last balancer has disconnected: one whose connection broke is back within
/// seconds.
const KEEP_UNUSED: Duration = Duration::from_secs(60);

/// A table that balancers receive.
pub trait Table: Sized + Send + Sync + 'static {
    fn version(&self) -> RouteVersion;
    /// Builds the table from a state.
    fn from_state(state: &State) -> Self;
    /// Whether both states give the same table.
    fn is_unchanged(old: &State, new: &State) -> bool;
    /// Builds the table of `new` from this one, which is that of `old`.
    fn updated(&self, old: &State, new: &State) -> Self;
}

impl Table for RouteTable {
    fn version(&self) -> RouteVersion {
        self.version
    }

    fn from_state(state: &State) -> Self {
        view::route_table(state)
    }

    fn is_unchanged(old: &State, new: &State) -> bool {
        old.route_version() == new.route_version()
    }

    fn updated(&self, old: &State, new: &State) -> Self {
        view::route_table_after(self, old, new)
    }
}

impl Table for EdgeTable {
    fn version(&self) -> RouteVersion {
        self.version
    }

    fn from_state(state: &State) -> Self {
        view::edge_table(state)
    }

    fn is_unchanged(old: &State, new: &State) -> bool {
        Arc::ptr_eq(old.edge(), new.edge())
    }

    fn updated(&self, old: &State, new: &State) -> Self {
        view::edge_table_after(self, old, new)
    }
}

type Newest<T> = Option<Arc<T>>;

/// Gives sessions the newest table of a kind. Clones share it.
pub struct TableFeed<T> {
    newest: Arc<watch::Sender<Newest<T>>>,
    wanted: Arc<Notify>,
}

impl<T> Clone for TableFeed<T> {
    fn clone(&self) -> Self {
        Self { newest: self.newest.clone(), wanted: self.wanted.clone() }
    }
}

impl<T> TableFeed<T> {
    /// Subscribes to the table, which is kept up to date while there are subscribers.
    pub fn subscribe(&self) -> TableSubscription<T> {
        let newest = self.newest.subscribe();
        self.wanted.notify_one();
        TableSubscription { newest }
    }
}

/// Receives each new version of a table.
pub struct TableSubscription<T> {
    newest: watch::Receiver<Newest<T>>,
}

impl<T: Table> TableSubscription<T> {
    /// Waits for a table of at least `version`; `None` when the controller is stopping.
    pub async fn at_least(&mut self, version: RouteVersion) -> Option<Arc<T>> {
        let fits = |newest: &Newest<T>| newest.as_ref().is_some_and(|table| table.version() >= version);
        self.newest.wait_for(fits).await.ok()?.clone()
    }

    /// Waits for the next table; `None` when the controller is stopping.
    pub async fn changed(&mut self) -> Option<Arc<T>> {
        loop {
            self.newest.changed().await.ok()?;
            // `None` here means that the table was dropped just before this subscription; the next is being built.
            if let Some(table) = self.newest.borrow_and_update().clone() {
                return Some(table);
            }
        }
    }
}

/// Returns a feed of tables and the task that updates it until `shutdown`.
pub fn publish_tables<T: Table>(
    mut feed: StateFeed,
    shutdown: CancellationToken,
) -> (TableFeed<T>, impl Future<Output = ()>) {
    let tables = TableFeed { newest: Arc::new(watch::channel(None).0), wanted: Arc::default() };
    let TableFeed { newest, wanted } = tables.clone();
    let publish = async move {
        loop {
            while newest.receiver_count() == 0 {
                wanted.notified().await;
            }
            tokio::select! {
                () = keep_newest(&mut feed, &newest) => {}
                () = unused(&newest) => {}
            }
            newest.send_replace(None);
        }
    };
    let work = async move {
        tokio::select! {
            () = publish => {}
            () = shutdown.cancelled() => {}
        }
    };
    (tables, work)
}

/// Returns when there has been no subscriber for [`KEEP_UNUSED`].
async fn unused<T>(newest: &watch::Sender<Newest<T>>) {
    loop {
        newest.closed().await;
        tokio::time::sleep(KEEP_UNUSED).await;
        if newest.is_closed() {
            return;
        }
    }
}

async fn keep_newest<T: Table>(feed: &mut StateFeed, newest: &watch::Sender<Newest<T>>) {
    let mut current = feed.snapshot();
    let mut table = Arc::new(T::from_state(&current));
    newest.send_replace(Some(table.clone()));
    loop {
        let state = feed.changed().await;
        if T::is_unchanged(&current, &state) {
            // Another part of the state has changed. Only keep the newer state, so that the older one is freed.
            current = state;
            continue;
        }
        let started = Instant::now();
        table = Arc::new(table.updated(&current, &state));
        newest.send_replace(Some(table.clone()));
        current = state;
        let pause = (started.elapsed() * PAUSE_FACTOR).min(MAX_PAUSE);
        if pause >= Duration::from_millis(1) {
            tokio::time::sleep(pause).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use pontoon_core::command::CreateApp;
    use pontoon_core::{Command, Entry, KeyedCommand};
    use pontoon_model::{IdempotencyKey, Timestamp};

    use super::*;

    /// `state` with one more app.
    fn with_app(state: &State, name: &str) -> Arc<State> {
        let mut state = state.clone();
        let index = state.index() + 1;
        let command: Command = CreateApp { name: name.parse().unwrap() }.into();
        let commands = vec![KeyedCommand { key: IdempotencyKey(u128::from(index)), command }];
        state.apply(index, &Entry { time: Timestamp(index), commands }).remove(0).unwrap();
        Arc::new(state)
    }

    fn start(state: Arc<State>) -> (watch::Sender<Arc<State>>, TableFeed<RouteTable>) {
        let (states, current) = watch::channel(state);
        let (feed, work) = publish_tables(StateFeed::of(current), CancellationToken::new());
        pontoon_kit::spawn(work);
        (states, feed)
    }

    async fn until_dropped(feed: &TableFeed<RouteTable>) {
        feed.newest.subscribe().wait_for(Option::is_none).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_table_is_built_while_there_are_subscribers_and_dropped_afterwards() {
        let one = with_app(&State::default(), "one");
        let (states, feed) = start(one.clone());
        tokio::time::sleep(KEEP_UNUSED).await;
        assert!(feed.newest.borrow().is_none(), "there is no subscriber");

        let mut routes = feed.subscribe();
        assert_eq!(*routes.at_least(one.route_version()).await.unwrap(), view::route_table(&one));
        let two = with_app(&one, "two");
        states.send_replace(two.clone());
        assert_eq!(*routes.changed().await.unwrap(), view::route_table(&two));

        // Subscribed again before the table is dropped, as after a broken connection.
        drop(routes);
        tokio::time::sleep(KEEP_UNUSED / 2).await;
        assert_eq!(feed.subscribe().at_least(RouteVersion::default()).await.unwrap().routes.len(), 2);

        tokio::time::sleep(KEEP_UNUSED * 3).await;
        until_dropped(&feed).await;
        let three = with_app(&two, "three");
        states.send_replace(three.clone());
        let mut routes = feed.subscribe();
        assert_eq!(*routes.at_least(three.route_version()).await.unwrap(), view::route_table(&three));
    }
}
