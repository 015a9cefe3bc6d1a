//! Sends e-mails. The SMTP server is in the URL of a webhook, which is sealed like others, so no controller needs a configuration for it.

use std::time::Duration;

use lettre::message::Mailbox;
use lettre::message::header::ContentType;
use lettre::{AsyncSmtpTransport, AsyncTransport, Message, Tokio1Executor};
use pontoon_model::Notice;
use reqwest::Url;

use crate::causes::with_causes;

pub(crate) struct Mail {
    /// A retry has the same, so that mail programs show it once.
    pub(crate) id: String,
    /// Instead of the URL's.
    pub(crate) to: Option<String>,
    pub(crate) subject: String,
    pub(crate) body: String,
}

impl Mail {
    pub(crate) fn of(notice: &Notice, subject: String) -> Self {
        Self { id: format!("{}.{}", notice.id, notice.at.0), to: None, subject, body: body(notice) }
    }
}

pub(crate) fn is_mail(url: &Url) -> bool {
    matches!(url.scheme(), "smtp" | "smtps")
}

/// An SMTP server with sender and recipient.
#[derive(Debug)]
struct Route {
    server: Url,
    from: Mailbox,
    to: Mailbox,
    /// The sender's domain, in ASCII.
    domain: String,
}

/// Checks a URL such as `smtps://USER:PASSWORD@smtp.example.org?to=ops@example.org`; the error is a sentence.
pub(crate) fn check(url: &Url) -> Result<(), String> {
    route(url).map(drop)
}

fn route(url: &Url) -> Result<Route, String> {
    let parameter = |name: &str| url.query_pairs().find(|(key, _)| key == name).map(|(_, value)| value.into_owned());
    let mailbox = |name: &str, text: String| {
        text.parse::<Mailbox>().map_err(|_| format!("{name}={text} in the URL is not an e-mail address"))
    };
    let missing =
        "the URL of an SMTP server needs a recipient, as in smtps://USER:PASSWORD@smtp.example.org?to=ops@example.org";
    let to = mailbox("to", parameter("to").ok_or(missing)?)?;
    // Most servers only accept their own users as senders.
    let user = url.username().replace("%40", "@");
    let sender = parameter("from").unwrap_or_else(|| if user.contains('@') { user } else { to.email.to_string() });
    let from = mailbox("from", sender)?;
    let mut server = url.clone();
    let is_local = matches!(url.host_str(), Some("localhost" | "127.0.0.1" | "[::1]"));
    // Passwords go only through TLS.
    server.set_query((url.scheme() == "smtp" && !is_local).then_some("tls=required"));
    let domain = Url::parse(&format!("http://{}", from.email.domain())).ok();
    let domain = domain.as_ref().and_then(Url::host_str).unwrap_or(from.email.domain()).to_owned();
    // lettre takes the name for EHLO from the path. Its default is [127.0.0.1], which Google's relay refuses.
    if server.path().len() <= 1 {
        server.set_path(&domain);
    }
    Ok(Route { server, from, to, domain })
}

/// The error never contains the URL.
pub(crate) async fn send(url: &Url, mail: Mail, timeout: Duration) -> Result<(), String> {
    let Route { server, from, to, domain } = route(url)?;
    let message = Message::builder()
        // Gmail refuses mail without one.
        .message_id(Some(format!("<pontoon.{}@{domain}>", mail.id)))
        .from(from)
        .to(mail.to.map_or(Ok(to), |to| to.parse()).map_err(|error| with_causes(&error))?)
        .subject(format!("[Pontoon] {}", mail.subject))
        .header(ContentType::TEXT_PLAIN)
        .body(mail.body)
        .map_err(|error| with_causes(&error))?;
    let transport = AsyncSmtpTransport::<Tokio1Executor>::from_url(server.as_str());
    let transport = transport.map_err(|error| with_causes(&error))?.build();
    // lettre's own timeout covers only the TCP connect.
    match tokio::time::timeout(timeout, transport.send(message)).await {
        Ok(sent) => sent.map(drop).map_err(|error| with_causes(&error)),
        Err(_) => Err(format!(
            "the SMTP server did not accept the message within {} s; check its port: smtps:// is usually 465, smtp:// 587",
            timeout.as_secs()
        )),
    }
}

fn body(notice: &Notice) -> String {
    let details = notice.details.iter().map(|(name, value)| format!("{name}: {value}\n"));
    let app = notice.app.iter().map(|app| format!("app: {app}\n"));
    format!("{}\n\nevent: {}\n{}", notice.text, notice.event, app.chain(details).collect::<String>())
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::net::TcpListener;
    use std::process::{Child, Command, Stdio};

    use nix::sys::signal::{Signal, kill};
    use nix::unistd::Pid;
    use pontoon_model::{Timestamp, Webhook};

    use super::*;

    /// Set in CI, so that the test with Postfix fails instead of being skipped.
    const REQUIRE: &str = "PONTOON_REQUIRE_MAIL";

    #[test]
    fn the_url_names_the_recipient_and_passwords_need_tls() {
        let of = |url: &str| route(&url.parse().unwrap());
        let found = of("smtp://ops%40example.org:pw@smtp.example.org:587?to=Ops+%3Cteam@example.org%3E").unwrap();
        assert_eq!(
            (found.from.to_string(), found.to.to_string()),
            ("ops@example.org".into(), "Ops <team@example.org>".into())
        );
        assert_eq!(found.server.as_str(), "smtp://ops%40example.org:pw@smtp.example.org:587/example.org?tls=required");
        let found = of("smtps://key:pw@smtp.example.org?to=a@b.org&from=pontoon@b.org").unwrap();
        assert_eq!((found.from.to_string(), found.server.query()), ("pontoon@b.org".into(), None));
        assert_eq!(of("smtps://smtp.example.org/pi.b.org?to=a@b.org").unwrap().server.path(), "/pi.b.org");
        assert!(of("smtps://smtp.example.org").unwrap_err().contains("needs a recipient"));
        assert!(of("smtps://smtp.example.org?to=nobody").unwrap_err().contains("not an e-mail address"));
    }

    fn notice() -> Notice {
        Notice {
            id: 1,
            at: Timestamp(7),
            event: Webhook::PROBLEM.into(),
            app: None,
            text: "shop: 0 of 2 web servos are ready\r\nBcc: all@example.org".into(),
            details: [("host".into(), "pi1".into())].into(),
        }
    }

    #[tokio::test]
    async fn a_server_that_never_greets_times_out() {
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("smtp://{}?to=ops@example.org", silent.local_addr().unwrap()).parse().unwrap();
        let error = send(&url, Mail::of(&notice(), notice().text), Duration::from_millis(200)).await.unwrap_err();
        assert!(error.contains("did not accept the message within"), "{error}");
    }

    struct Postfix {
        master: Child,
        port: u16,
        folder: tempfile::TempDir,
    }

    impl Postfix {
        /// The error is what the script has printed.
        fn start() -> Result<Self, String> {
            let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
            let folder = tempfile::tempdir().unwrap();
            let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../hack/postfix.sh"));
            script.arg(folder.path()).arg(port.to_string()).stdout(Stdio::piped()).stderr(Stdio::piped());
            let mut postfix = Self { master: script.spawn().unwrap(), port, folder };
            let mut log = BufReader::new(postfix.master.stdout.as_mut().unwrap()).lines().map(Result::unwrap);
            match log.any(|line| line.contains("daemon started")) {
                true => Ok(postfix),
                false => Err(std::io::read_to_string(postfix.master.stderr.take().unwrap()).unwrap()),
            }
        }
    }

    impl Drop for Postfix {
        fn drop(&mut self) {
            // On this signal it stops its other processes, too.
            kill(Pid::from_raw(self.master.id() as i32), Signal::SIGTERM).unwrap();
            self.master.wait().unwrap();
        }
    }

    #[tokio::test]
    async fn postfix_queues_a_notice_with_its_message_id_and_reports_refusals() {
        let postfix = match Postfix::start() {
            Ok(postfix) => postfix,
            Err(why) if std::env::var(REQUIRE).as_deref() == Ok("1") => panic!("Postfix is required: {why}"),
            Err(why) => return eprintln!("SKIPPED: Postfix does not start: {why}"),
        };
        let send = async |rest: &str| {
            let url = format!("smtp://127.0.0.1:{}{rest}", postfix.port).parse().unwrap();
            send(&url, Mail::of(&notice(), notice().text), Duration::from_secs(20)).await
        };
        send("?to=ops@example.org&from=pontoon@example.net").await.unwrap();
        let mut queue = std::fs::read_dir(postfix.folder.path().join("queue/incoming")).unwrap();
        let queued = std::fs::read(queue.next().unwrap().unwrap().path()).unwrap();
        let queued = String::from_utf8_lossy(&queued);
        for part in ["helo_name=example.net", "Message-ID: <pontoon.1.7@example.net>", "Date: ", "host: pi1"] {
            assert!(queued.contains(part), "{part}: {queued}");
        }
        // Postfix removes a Bcc header, so this looks for the line break, encoded, in the subject.
        assert!(queued.contains("Subject: [Pontoon] shop: 0 of 2 web servos are =?utf-8?b?cmVhZHkNC"), "{queued}");
        let refused = send("?to=unknown@example.org").await.unwrap_err();
        assert!(refused.contains("Recipient address rejected"), "{refused}");
        let refused = send("/localhost?to=ops@example.org").await.unwrap_err();
        assert!(refused.contains("Helo command rejected"), "{refused}");
    }
}
