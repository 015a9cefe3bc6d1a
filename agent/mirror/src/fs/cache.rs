//! The kernel puts the bytes of a write into its cache before it asks us, and may keep them if that write fails. An app
//! would then read what no disk has, and build on it.

use std::io;
use std::ops::Range;
use std::sync::mpsc;
use std::time::Duration;

use fuser::{INodeNo, Notifier};
use rustix::io::Errno;

/// A page that the write has locked is only dropped after its answer. Nobody can read that one, and it comes last.
const PATIENCE: Duration = Duration::from_millis(100);
/// For the orders of other writes. One of those may in turn wait for the page that this write has locked.
const QUEUE_PATIENCE: Duration = Duration::from_secs(2);

pub struct Order {
    node: INodeNo,
    bytes: Range<u64>,
    /// Gets a message when the work begins, and is dropped when it ends.
    progress: mpsc::Sender<()>,
}

#[derive(Clone)]
pub struct Cache(mpsc::Sender<Order>);

impl Cache {
    /// The orders are for [`drop_pages`].
    pub fn new() -> (Self, mpsc::Receiver<Order>) {
        let (sender, orders) = mpsc::channel();
        (Self(sender), orders)
    }

    /// Call it before the write is answered.
    pub fn forget(&self, node: INodeNo, bytes: Range<u64>) {
        if bytes.is_empty() {
            return;
        }
        let (progress, news) = mpsc::channel();
        let has_begun =
            self.0.send(Order { node, bytes, progress }).is_ok() && news.recv_timeout(QUEUE_PATIENCE).is_ok();
        if has_begun {
            let _ = news.recv_timeout(PATIENCE);
        }
    }
}

/// Needs a thread of its own, since the kernel may first wait for the answers to requests.
pub fn drop_pages(kernel: &Notifier, orders: mpsc::Receiver<Order>) -> io::Result<()> {
    for order in orders {
        let Range { start, end } = order.bytes;
        let _ = order.progress.send(());
        match kernel.inval_inode(order.node, start as i64, (end - start) as i64) {
            // The kernel has forgotten the file, or the mount has ended.
            Err(error) if matches!(Errno::from_io_error(&error), Some(Errno::NOENT | Errno::NODEV)) => {}
            dropped => dropped?,
        }
    }
    Ok(())
}
