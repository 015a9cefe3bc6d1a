//! Buffers of the fast path, for connections with a request in progress. Idle connections have none: of ten thousand
//! open connections only a few are busy at a time.

use std::cell::RefCell;

use bytes::BytesMut;

/// Buffer sets kept for reuse; more are freed.
const MAX_SPARE: usize = 64;
/// Larger buffers are freed instead of kept.
const LARGEST_KEPT: usize = 64 * 1024;
/// Initial read size for clients: most request heads fit.
const INPUT_BYTES: usize = 4 * 1024;
/// Initial read size for servos: most responses fit.
const SERVO_BYTES: usize = 16 * 1024;

/// The buffers of one request and its response.
#[derive(Default)]
pub(super) struct Buffers {
    /// Received from the client and not processed yet.
    pub(super) input: BytesMut,
    /// For the servo: head and body, kept until it has responded.
    pub(super) request: Vec<u8>,
    /// Received from the servo and not processed yet.
    pub(super) servo: BytesMut,
    pub(super) answer: Vec<u8>,
}

impl Buffers {
    fn shrink(&mut self) {
        self.request.clear();
        self.answer.clear();
        self.input.clear();
        self.servo.clear();
        for buffer in [&mut self.request, &mut self.answer] {
            if buffer.capacity() > LARGEST_KEPT {
                *buffer = Vec::new();
            }
        }
        for buffer in [&mut self.input, &mut self.servo] {
            if buffer.capacity() > LARGEST_KEPT {
                *buffer = BytesMut::new();
            }
        }
        // Data that was read occupies the front of the buffer. Without this, the next head might not fit in one piece.
        for (buffer, bytes) in [(&mut self.input, INPUT_BYTES), (&mut self.servo, SERVO_BYTES)] {
            // Fails if the buffer was never that large; then there is nothing to reclaim.
            let _ = buffer.try_reclaim(bytes);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.input.is_empty() && self.request.is_empty() && self.servo.is_empty() && self.answer.is_empty()
    }

    pub(super) fn room_for_input(&mut self) {
        if self.input.capacity() == self.input.len() {
            self.input.reserve(INPUT_BYTES);
        }
    }

    pub(super) fn room_for_servo(&mut self) {
        if self.servo.capacity() == self.servo.len() {
            self.servo.reserve(SERVO_BYTES);
        }
    }
}

/// Unused buffers of a worker.
#[derive(Default)]
#[expect(
    clippy::vec_box,
    reason = "they are handed to connections without moving, and an idle connection only has space for a pointer"
)]
pub(crate) struct BufferPool(RefCell<Vec<Box<Buffers>>>);

impl BufferPool {
    pub(super) fn take(&self) -> Box<Buffers> {
        self.0.borrow_mut().pop().unwrap_or_default()
    }

    pub(super) fn put(&self, mut buffers: Box<Buffers>) {
        buffers.shrink();
        let mut all = self.0.borrow_mut();
        if all.len() < MAX_SPARE {
            all.push(buffers);
        }
    }
}
