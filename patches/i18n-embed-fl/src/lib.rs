//! Stands in for the crate with which age looks up its messages (docs/decisions/0005).

/// A message is its own id, such as `err-header-invalid`. `shared/backup` words age's errors itself.
#[macro_export]
macro_rules! fl {
    ($loader:expr, $id:literal $(, $argument:expr)* $(,)?) => {
        ::std::string::String::from($id)
    };
}
