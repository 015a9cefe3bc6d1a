//! Reads certificate chains that people upload or that were ordered, and checks that balancers could use them.

use data_encoding::BASE64;
use pontoon_model::{Certificate, CertificateOrigin, Digest, Secret, Timestamp};
use rustls::crypto::ring::sign::any_supported_type;
use rustls::sign::CertifiedKey;
use rustls_pki_types::pem::{self, PemObject};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::error::X509Error;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};
use x509_parser::time::ASN1Time;

/// Longest chain. From a site's certificate to a root, there are two or three.
const MAX_CHAIN: usize = 10;

/// Why a certificate is refused; the message is for the person who uploaded it.
#[derive(Debug, thiserror::Error)]
pub enum UnusableCertificate {
    #[error("the chain holds no certificate that can be read: {0}; give PEM, the site's own certificate first")]
    Chain(String),
    #[error("the chain has {0} certificates; at most {MAX_CHAIN} are allowed")]
    TooLong(usize),
    /// A certificate was not issued by the next one.
    #[error(
        "the chain is not in order: certificate {at} was issued by {issuer:?}, and the next one is {next:?}; put the \
         site's own certificate first, and follow each certificate with its issuer"
    )]
    Order {
        /// Counted from one.
        at: usize,
        issuer: String,
        next: String,
    },
    /// The next one has the issuer's name, but not its key.
    #[error(
        "certificate {at} of the chain, {name}, was not signed by the next one, {next}, which has the right name but \
         another key; use the chain that was issued with certificate 1, not an older one"
    )]
    Signature {
        /// Counted from one.
        at: usize,
        /// Its subject.
        name: String,
        next: String,
    },
    /// The key belongs to a later certificate.
    #[error(
        "the key belongs to certificate {at} of the chain, {name}; put that one first, and follow each certificate with its issuer"
    )]
    NotFirst {
        /// Counted from one.
        at: usize,
        /// Its subject.
        name: String,
    },
    #[error("the key has a passphrase; remove it with `openssl pkey -in KEY -out KEY.plain`, and upload that file")]
    Encrypted,
    #[error("the key cannot be used: {0}; give one unencrypted key in PEM: RSA, ECDSA with P-256 or P-384, or Ed25519")]
    Key(String),
    #[error("the key matches no certificate in the chain; give the key with which the first one was requested")]
    Mismatch,
    #[error("the certificate has no DNS name (subjectAltName), and browsers accept no other kind of name")]
    NoNames,
    #[error("the certificate expired at {0}; renew it first")]
    Ended(String),
    #[error("the certificate is not valid before {0}; upload it then")]
    NotYet(String),
}

/// Reads an uploaded chain and its key, and checks everything except whether browsers trust it.
pub fn parse_uploaded(chain: &str, key: &str, now: Timestamp) -> Result<Certificate, UnusableCertificate> {
    let certificate = read(chain, key)?;
    let moment = |time: Timestamp| {
        let seconds = i64::try_from(time.0 / 1000).unwrap_or(i64::MAX);
        ASN1Time::from_timestamp(seconds).map_or(time.to_string(), |time| time.to_string())
    };
    if certificate.ends <= now {
        return Err(UnusableCertificate::Ended(moment(certificate.ends)));
    }
    if certificate.begins > now {
        return Err(UnusableCertificate::NotYet(moment(certificate.begins)));
    }
    Ok(certificate)
}

/// A warning about a chain that is accepted anyway.
pub fn warning(chain: &str) -> Option<String> {
    let only = match CertificateDer::pem_slice_iter(chain.as_bytes()).collect::<Result<Vec<_>, _>>() {
        Ok(mut all) if all.len() == 1 => all.remove(0),
        _ => return None,
    };
    let (_, own) = X509Certificate::from_der(&only).ok()?;
    if own.issuer().as_raw() == own.subject().as_raw() {
        return Some("it is self-signed: browsers warn about it unless they were told to trust it".to_owned());
    }
    Some(format!(
        "the chain lacks the certificate of its issuer ({}): clients that do not have it reject the chain; if there \
         is a file with the full chain, upload that",
        own.issuer()
    ))
}

/// Reads a chain that was just ordered. Its dates are not checked, because the authority's clock may be ahead of ours.
pub fn parse_ordered(chain: &str, key: &str) -> Result<Certificate, UnusableCertificate> {
    Ok(Certificate { origin: CertificateOrigin::Ordered, ..read(chain, key)? })
}

/// If the text of a stored chain also holds a private key, the chain without it. Until feature level 3, texts were
/// stored as uploaded.
pub fn without_key(chain: &str) -> Option<String> {
    let has_key = chain.contains("PRIVATE KEY");
    let all = has_key.then(|| CertificateDer::pem_slice_iter(tidy(chain).as_bytes()).collect::<Result<Vec<_>, _>>());
    all?.ok().map(|all| text_of(&all))
}

/// Cleans up PEM as people have it: with escaped line ends, quotes (both common in CI settings), indentation, or files
/// joined without a line end. None of these can be part of valid PEM.
fn tidy(text: &str) -> String {
    let text = text.replace("\\r", "").replace("\\n", "\n").replace('"', "").replace("-----BEGIN", "\n-----BEGIN");
    text.lines().map(str::trim).collect::<Vec<_>>().join("\n")
}

fn text_of(chain: &[CertificateDer<'_>]) -> String {
    chain.iter().map(|der| section("CERTIFICATE", der)).collect()
}

fn section(label: &str, der: &[u8]) -> String {
    let text = BASE64.encode(der);
    let lines: Vec<&str> = text.as_bytes().chunks(64).map(|line| str::from_utf8(line).unwrap_or_default()).collect();
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", lines.join("\n"))
}

/// Keeps only what was parsed, because the text may hold more, such as a key beside the chain.
fn read(chain: &str, key: &str) -> Result<Certificate, UnusableCertificate> {
    let unreadable = |why: &dyn std::fmt::Display| UnusableCertificate::Chain(why.to_string());
    let all: Vec<CertificateDer<'static>> = CertificateDer::pem_slice_iter(tidy(chain).as_bytes())
        .collect::<Result<_, _>>()
        .map_err(|error| unreadable(&in_words(&error)))?;
    if all.len() > MAX_CHAIN {
        return Err(UnusableCertificate::TooLong(all.len()));
    }
    let parse = |der| X509Certificate::from_der(der).map(|(_, parsed)| parsed).map_err(|error| unreadable(&error));
    let parsed = all.iter().map(|der| parse(der.as_ref())).collect::<Result<Vec<_>, _>>()?;
    let own = parsed.first().ok_or_else(|| unreadable(&"there is no CERTIFICATE in it"))?;
    // Checked first, because the key tells which certificate is the site's own.
    let key = private_key(key)?;
    check_key(&all, &parsed, &key)?;
    for (at, pair) in parsed.windows(2).enumerate() {
        if pair[0].issuer().as_raw() != pair[1].subject().as_raw() {
            return Err(UnusableCertificate::Order {
                at: at + 1,
                issuer: pair[0].issuer().to_string(),
                next: pair[1].subject().to_string(),
            });
        }
        match pair[0].verify_signature(Some(pair[1].public_key())) {
            // Signatures of a newer kind cannot be checked here, so they are accepted.
            Ok(()) | Err(X509Error::SignatureUnsupportedAlgorithm) => {}
            Err(_) => {
                return Err(UnusableCertificate::Signature {
                    at: at + 1,
                    name: pair[0].subject().to_string(),
                    next: pair[1].subject().to_string(),
                });
            }
        }
    }
    let names = names(own);
    if names.is_empty() {
        return Err(UnusableCertificate::NoNames);
    }
    let time = |seconds: i64| Timestamp(u64::try_from(seconds).unwrap_or(0).saturating_mul(1000));
    let validity = own.validity();
    let (begins, ends) = (time(validity.not_before.timestamp()), time(validity.not_after.timestamp()));
    Ok(Certificate {
        fingerprint: Digest::of(&all[0]),
        names,
        chain: text_of(&all),
        key: Secret(match &key {
            PrivateKeyDer::Pkcs1(der) => section("RSA PRIVATE KEY", der.secret_pkcs1_der()),
            PrivateKeyDer::Sec1(der) => section("EC PRIVATE KEY", der.secret_sec1_der()),
            other => section("PRIVATE KEY", other.secret_der()),
        }),
        begins,
        ends,
        origin: CertificateOrigin::Uploaded,
    })
}

/// Never quotes the text: either of the two files may hold a key.
fn in_words(error: &pem::Error) -> &'static str {
    match error {
        pem::Error::MissingSectionEnd { .. } => "it ends before a line -----END …-----",
        pem::Error::IllegalSectionStart { .. } => "a line that begins with -----BEGIN does not end with -----",
        pem::Error::Base64Decode(_) => "the text between its lines -----BEGIN …----- and -----END …----- is damaged",
        pem::Error::NoItemsFound => "there is no PEM section in it",
        _ => "it is not PEM",
    }
}

fn private_key(text: &str) -> Result<PrivateKeyDer<'static>, UnusableCertificate> {
    if text.contains("BEGIN ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type: 4,ENCRYPTED") {
        return Err(UnusableCertificate::Encrypted);
    }
    let key = PrivateKeyDer::from_pem_slice(tidy(text).as_bytes());
    key.map_err(|error| UnusableCertificate::Key(in_words(&error).to_owned()))
}

fn check_key(
    chain: &[CertificateDer<'static>],
    parsed: &[X509Certificate<'_>],
    key: &PrivateKeyDer<'static>,
) -> Result<(), UnusableCertificate> {
    let unusable = |why: &dyn std::fmt::Display| UnusableCertificate::Key(why.to_string());
    let key = any_supported_type(key).map_err(|error| unusable(&error))?;
    let match_of = |at: usize| CertifiedKey::new(vec![chain[at].clone()], key.clone()).keys_match();
    match match_of(0) {
        Ok(()) => Ok(()),
        Err(rustls::Error::InconsistentKeys(_)) => {
            Err((1..chain.len()).find(|at| match_of(*at).is_ok()).map_or(UnusableCertificate::Mismatch, |at| {
                UnusableCertificate::NotFirst { at: at + 1, name: parsed[at].subject().to_string() }
            }))
        }
        Err(other) => Err(unusable(&other)),
    }
}

/// The distinct DNS names, in lower case.
fn names(certificate: &X509Certificate<'_>) -> Vec<String> {
    let Ok(Some(extension)) = certificate.subject_alternative_name() else { return Vec::new() };
    let dns = extension.value.general_names.iter().filter_map(|name| match name {
        GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
        _ => None,
    });
    let mut names: Vec<String> = dns.collect();
    names.sort();
    names.dedup();
    names
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};

    use super::*;

    const NOW: Timestamp = Timestamp(1_800_000_000_000);

    fn made(names: &[&str]) -> (String, String) {
        let made = rcgen::generate_simple_self_signed(names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>());
        let made = made.unwrap();
        (made.cert.pem(), made.signing_key.serialize_pem())
    }

    /// A self-signed authority.
    fn authority(name: &str) -> (String, Issuer<'static, KeyPair>) {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(rcgen::DnType::CommonName, name);
        let key = KeyPair::generate().unwrap();
        (params.self_signed(&key).unwrap().pem(), Issuer::new(params, key))
    }

    /// An intermediate authority, signed by `by`.
    fn between(name: &str, by: &Issuer<'_, KeyPair>) -> (String, Issuer<'static, KeyPair>) {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(rcgen::DnType::CommonName, name);
        let key = KeyPair::generate().unwrap();
        (params.signed_by(&key, by).unwrap().pem(), Issuer::new(params, key))
    }

    fn leaf(key: &KeyPair, by: &Issuer<'_, KeyPair>) -> String {
        let mut params = CertificateParams::new(["B.example".to_owned(), "*.a.example".to_owned()]).unwrap();
        params.distinguished_name.push(rcgen::DnType::CommonName, "the site");
        params.signed_by(key, by).unwrap().pem()
    }

    #[test]
    fn each_certificate_of_a_chain_is_signed_by_the_next() {
        let key = KeyPair::generate().unwrap();
        let pem = key.serialize_pem();
        let (root, by_root) = authority("root");
        let (middle, by_middle) = between("middle", &by_root);
        let own = leaf(&key, &by_middle);
        // With and without the root.
        for chain in [format!("{own}{middle}{root}"), format!("{own}{middle}"), own.clone()] {
            parse_uploaded(&chain, &pem, NOW).unwrap();
        }
        // Other authorities with the same names, as after a renewal.
        let (other_root, by_other_root) = authority("root");
        let (other_middle, _) = between("middle", &by_root);
        let (_, by_forger) = between("middle", &by_other_root);
        let stray = leaf(&key, &by_forger);
        for (chain, parts) in [
            (
                format!("{own}{other_middle}{root}"),
                ["certificate 1 of the chain, CN=the site", "by the next one, CN=middle"],
            ),
            (
                format!("{own}{middle}{other_root}"),
                ["certificate 2 of the chain, CN=middle", "by the next one, CN=root"],
            ),
            (
                format!("{stray}{middle}{root}"),
                ["certificate 1 of the chain, CN=the site", "has the right name but another key"],
            ),
            (
                format!("{own}{root}{middle}"),
                ["certificate 1 was issued by \"CN=middle\"", "the next one is \"CN=root\""],
            ),
            (
                format!("{middle}{own}{root}"),
                ["belongs to certificate 2 of the chain, CN=the site", "put that one first"],
            ),
        ] {
            let message = parse_uploaded(&chain, &pem, NOW).unwrap_err().to_string();
            assert!(parts.iter().all(|part| message.contains(part)), "{parts:?}: {message}");
        }
    }

    #[test]
    fn chains_that_browsers_may_refuse_give_a_warning() {
        let (root, by_root) = authority("root");
        let own = leaf(&KeyPair::generate().unwrap(), &by_root);
        assert_eq!(warning(&format!("{own}{root}")), None);
        assert!(warning(&own).unwrap().contains("lacks the certificate of its issuer (CN=root)"));
        assert!(warning(&made(&["a.example"]).0).unwrap().contains("self-signed"));
    }

    #[test]
    fn a_chain_in_order_with_its_key_is_accepted_with_its_names() {
        let (authority, by) = authority("the authority");
        let key = KeyPair::generate().unwrap();
        let leaf = leaf(&key, &by);
        let parsed = parse_uploaded(&format!("{leaf}\n{authority}"), &key.serialize_pem(), NOW).unwrap();
        assert_eq!(parsed.names, ["*.a.example", "b.example"]);
        assert!(parsed.begins < NOW && parsed.ends > NOW && parsed.origin == CertificateOrigin::Uploaded);
        let turned =
            parse_uploaded(&format!("{authority}\n{leaf}"), &key.serialize_pem(), NOW).unwrap_err().to_string();
        assert!(turned.contains("the key belongs to certificate 2 of the chain"), "{turned}");
    }

    #[test]
    fn untidy_pem_is_accepted_and_only_what_was_parsed_is_kept() {
        let key = KeyPair::generate().unwrap();
        let (middle, by_middle) = authority("middle");
        let (own, pem) = (leaf(&key, &by_middle), key.serialize_pem());
        let usual = parse_uploaded(&format!("{own}{middle}"), &pem, NOW).unwrap();
        assert_eq!(usual.chain.matches("BEGIN CERTIFICATE").count(), 2);
        let escaped = |text: &str| text.replace('\n', "\\n");
        let windows = |text: &str| text.replace('\n', "\r\n");
        let indented = |text: &str| format!("  {}", text.replace('\n', "\n  "));
        let both = format!("{pem}{own}{middle}");
        for (chain, key) in [
            (escaped(&format!("{own}{middle}")), format!("\"{}\"", escaped(&pem))),
            (windows(&format!("{own}{middle}")), windows(&pem)),
            (indented(&format!("{own}{middle}")), indented(&pem)),
            (format!("{}{middle}", own.trim_end()), pem.clone()),
            (both.clone(), both.clone()),
        ] {
            assert_eq!(parse_uploaded(&chain, &key, NOW).unwrap(), usual, "{chain}");
        }
        assert_eq!(without_key(&both).as_ref(), Some(&usual.chain));
        assert_eq!(without_key(&usual.chain), None);
    }

    #[test]
    fn no_message_quotes_a_part_of_what_may_be_a_key() {
        let (chain, key) = made(&["a.example"]);
        let secret = key.lines().nth(1).unwrap();
        let joined = key.replace('\n', "");
        let cut = key.lines().take(2).collect::<Vec<_>>().join("\n");
        let damaged = key.replacen(secret, &format!("{secret}!"), 1);
        for text in [joined.as_str(), &cut, &damaged, &key[20..]] {
            for (chain, key) in [(chain.as_str(), text), (text, key.as_str())] {
                let message = parse_uploaded(chain, key, NOW).unwrap_err().to_string();
                assert!(!message.contains(&secret[..8]), "{message}");
            }
        }
        let encrypted = "-----BEGIN ENCRYPTED PRIVATE KEY-----\nMIIF\n-----END ENCRYPTED PRIVATE KEY-----\n";
        let message = parse_uploaded(&chain, encrypted, NOW).unwrap_err().to_string();
        assert!(message.contains("openssl pkey -in"), "{message}");
    }

    #[test]
    fn what_balancers_could_not_use_is_refused_with_the_reason() {
        let (chain, key) = made(&["a.example"]);
        parse_uploaded(&chain, &key, NOW).unwrap();
        let (nameless, its_key) = made(&[]);
        for (chain, key, now, part) in [
            ("", key.as_str(), NOW, "no CERTIFICATE in it"),
            (key.as_str(), key.as_str(), NOW, "no CERTIFICATE in it"),
            (chain.as_str(), "", NOW, "the key cannot be used"),
            (chain.as_str(), made(&["a.example"]).1.as_str(), NOW, "the key matches no certificate in the chain"),
            (nameless.as_str(), its_key.as_str(), NOW, "no DNS name"),
            (chain.as_str(), key.as_str(), Timestamp(0), "is not valid before"),
            (chain.as_str(), key.as_str(), Timestamp(u64::MAX), "the certificate expired at"),
        ] {
            let message = parse_uploaded(chain, key, now).unwrap_err().to_string();
            assert!(message.contains(part), "{part}: {message}");
        }
    }
}
