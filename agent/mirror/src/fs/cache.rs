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

pub struct Order {
    node: INodeNo,
    bytes: Range<u64>,
    /// Is dropped once that is done.
    _done: mpsc::Sender<()>,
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
        let (_done, ended) = mpsc::channel();
        if self.0.send(Order { node, bytes, _done }).is_ok() {
            let _ = ended.recv_timeout(PATIENCE);
        }
    }
}

/// Needs a thread of its own, since the kernel may first wait for the answers to requests.
pub fn drop_pages(kernel: &Notifier, orders: mpsc::Receiver<Order>) -> io::Result<()> {
    for order in orders {
        let Range { start, end } = order.bytes;
        match kernel.inval_inode(order.node, start as i64, (end - start) as i64) {
            // The kernel has forgotten the file, or the mount has ended.
            Err(error) if matches!(Errno::from_io_error(&error), Some(Errno::NOENT | Errno::NODEV)) => {}
            dropped => dropped?,
        }
    }
    Ok(())
}
