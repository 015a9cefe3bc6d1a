mod lease;
mod session;
mod supervision;
mod support;
mod termination;
