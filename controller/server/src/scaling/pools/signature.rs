//! Signs requests to AWS (Signature Version 4).

use data_encoding::HEXLOWER;
use ring::{digest, hmac};

/// Who signs what, and when.
pub(super) struct Signing<'s> {
    pub(super) access_key: &'s str,
    pub(super) secret_key: &'s str,
    pub(super) region: &'s str,
    pub(super) service: &'s str,
    /// `20260101T120000Z`
    pub(super) time: &'s str,
}

fn sign(key: &[u8], text: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes()).as_ref().to_vec()
}

fn hash(text: &str) -> String {
    HEXLOWER.encode(digest::digest(&digest::SHA256, text.as_bytes()).as_ref())
}

impl Signing<'_> {
    /// The header `Authorization` of a `POST` to `/` with these headers, which are sorted and in lower case.
    pub(super) fn authorization(&self, headers: &[(&str, &str)], body: &str) -> String {
        let Self { access_key, secret_key, region, service, time } = self;
        let day = time.split('T').next().unwrap_or_default();
        let names: Vec<&str> = headers.iter().map(|(name, _)| *name).collect();
        let names = names.join(";");
        let lines: String = headers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
        let request = format!("POST\n/\n\n{lines}\n{names}\n{}", hash(body));
        let scope = format!("{day}/{region}/{service}/aws4_request");
        let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", hash(&request));
        let first = format!("AWS4{secret_key}").into_bytes();
        let key = [day, region, service, "aws4_request"].iter().fold(first, |key, part| sign(&key, part));
        let signature = HEXLOWER.encode(&sign(&key, &text));
        format!("AWS4-HMAC-SHA256 Credential={access_key}/{scope}, SignedHeaders={names}, Signature={signature}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signature_is_the_one_that_aws_computes() {
        // Made with botocore's SigV4Auth.
        let signing = Signing {
            access_key: "AKIDEXAMPLE",
            secret_key: "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY",
            region: "us-east-1",
            service: "ec2",
            time: "20260101T120000Z",
        };
        let headers = [("host", "ec2.us-east-1.amazonaws.com"), ("x-amz-date", "20260101T120000Z")];
        let made = signing.authorization(&headers, "Action=DescribeInstances&Version=2016-11-15");
        assert_eq!(
            made,
            "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20260101/us-east-1/ec2/aws4_request, SignedHeaders=host;x-amz-date, Signature=30c190fcb70267ed5705ba77924563f397bc1c41bcf399ba19342f788e95e8e9"
        );
    }
}
