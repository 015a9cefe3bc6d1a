//! What the container of a servo runs: a command of its release, or the one of the app's own image.

pub(in crate::runtime::docker) struct Program {
    /// The program and its arguments.
    pub(in crate::runtime::docker) words: Vec<String>,
    /// The port that it listens on.
    pub(in crate::runtime::docker) port: u16,
    /// Whether the image is the app's own: it then says which user runs the program and in which folder.
    pub(in crate::runtime::docker) own_image: bool,
    /// Whether Pontoon leaves the variable `PORT` as it is.
    pub(in crate::runtime::docker) has_own_port: bool,
}
