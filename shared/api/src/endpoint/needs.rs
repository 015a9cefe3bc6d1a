//! Who may call an endpoint.

/// The access that a request must have. A token of the cluster needs a scope; a person's token needs that scope, and its owner a role.
/// A session has the scope `admin`. `controller/server/src/access/tests/roles.txt` has the result for each endpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Needs {
    /// Any valid token. If it is for one app, the response contains only what belongs to that.
    Any,
    /// Read access to the cluster, such as its machines.
    Read,
    /// Read access to the app in the path.
    ReadApp,
    /// As `ReadApp`, but a person needs the developer role: it shows command lines, which may hold secrets.
    ReadCommands,
    /// As `OwnApp`, or a scope that only deploys.
    DeployApp,
    /// As `OwnApps`, or a scope that only deploys.
    DeployApps,
    /// Full access to the app in the path, including its environment.
    OwnApp,
    /// Full access to every app in the body; the handler checks this.
    OwnApps,
    /// The admin role in the project of the app in the path.
    AdminApp,
    /// The admin role in some project; the handler checks which.
    ProjectAdmin,
    /// As `Read`, or any person, who then sees only what belongs to their projects.
    Member,
    /// The scope `admin`, whatever the roles: for a person's own account, sessions and tokens.
    Account,
    /// Any valid token, even of a person who has not finished signing in.
    SigningIn,
    /// No token: these endpoints begin a session.
    Nothing,
    /// Full access to the cluster.
    Admin,
    /// No token counts. The handler checks a webhook's signature.
    Signature,
}

impl Needs {
    /// The scopes that give this access, for the description of an endpoint.
    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::Any => "any; a `deploy:APP` token or a project's member sees only what belongs to their apps",
            Self::Read => "`read` or `admin`",
            Self::ReadApp => "`read`, `deploy:APP` or `admin`. Role: viewer",
            Self::ReadCommands => "`read`, `deploy:APP` or `admin`. Role: developer",
            Self::DeployApp | Self::DeployApps => "`deploy-only:APP`, `deploy:APP` or `admin`. Role: developer",
            Self::OwnApp | Self::OwnApps => "`deploy:APP` or `admin`. Role: developer",
            Self::AdminApp | Self::ProjectAdmin => "`admin`. Role: admin of the project",
            Self::Member => "`read` or `admin`. Role: any",
            Self::Account => "`admin`. Role: any",
            Self::SigningIn => "any",
            Self::Nothing => "none",
            Self::Admin => "`admin`",
            Self::Signature => {
                "none; the webhook's secret signs the body in `X-Hub-Signature-256`, or is in `X-Gitlab-Token`"
            }
        }
    }
}
