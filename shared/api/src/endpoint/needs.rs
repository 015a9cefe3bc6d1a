//! Who may call an endpoint.

/// The access that the token of a request must give.
///
/// | | `admin` | `read` | `deploy:APP` |
/// |---|---|---|---|
/// | `Any` | yes | yes | yes, but the response contains only what belongs to APP |
/// | `Read` | yes | yes | no |
/// | `ReadApp` | yes | yes | if the path names APP |
/// | `OwnApp` | yes | no | if the path names APP |
/// | `OwnApps` | yes | no | if every app of the body is APP |
/// | `Admin` | yes | no | no |
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Needs {
    /// Any valid token. If it is for one app, the response contains only what belongs to that.
    Any,
    /// Read access to the cluster, such as its machines.
    Read,
    /// Read access to the app in the path.
    ReadApp,
    /// Full access to the app in the path, including its environment.
    OwnApp,
    /// Full access to every app in the body; the handler checks this.
    OwnApps,
    /// Full access to the cluster.
    Admin,
    /// No token counts. The handler checks a webhook's signature.
    Signature,
}

impl Needs {
    /// The scopes that give this access, for the description of an endpoint.
    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::Any => "any; a `deploy:APP` token sees only what belongs to its apps",
            Self::Read => "`read` or `admin`",
            Self::ReadApp => "`read`, `deploy:APP` or `admin`",
            Self::OwnApp | Self::OwnApps => "`deploy:APP` or `admin`",
            Self::Admin => "`admin`",
            Self::Signature => {
                "none; the webhook's secret signs the body in `X-Hub-Signature-256`, or is in `X-Gitlab-Token`"
            }
        }
    }
}
