//! Request signatures, as specified by Standard Webhooks.

use std::time::SystemTime;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use hmac::{Hmac, KeyInit as _, Mac as _};
use reqwest::header::HeaderValue;
use sha2::Sha256;

/// A signing secret that is shared with the receiver.
pub(crate) struct Key(Hmac<Sha256>);

impl Key {
    /// Parses `whsec_` followed by 24 to 64 base64-encoded bytes.
    pub(crate) fn parse(secret: &str) -> Option<Self> {
        let bytes = STANDARD.decode(secret.strip_prefix("whsec_")?).ok()?;
        let is_long_enough = (24..=64).contains(&bytes.len());
        let hmac = Hmac::new_from_slice(&bytes).ok()?;
        is_long_enough.then_some(Self(hmac))
    }

    fn sign(&self, id: &str, seconds: u64, body: &str) -> String {
        let mut hmac = self.0.clone();
        hmac.update(format!("{id}.{seconds}.").as_bytes());
        hmac.update(body.as_bytes());
        format!("v1,{}", STANDARD.encode(hmac.finalize().into_bytes()))
    }
}

/// Returns the Unix timestamp that is signed and sent.
pub(crate) fn seconds(time: SystemTime) -> u64 {
    let since = time.duration_since(SystemTime::UNIX_EPOCH);
    since.unwrap_or_default().as_secs()
}

/// Returns the value of `webhook-signature`, which has one signature per key.
pub(crate) fn header(keys: &[Key], id: &str, time: SystemTime, body: &str) -> HeaderValue {
    let signatures = keys.iter().map(|key| key.sign(id, seconds(time), body));
    let signatures = signatures.collect::<Vec<_>>().join(" ");
    // Base64 is printable ASCII, so this cannot fail.
    HeaderValue::from_str(&signatures).unwrap_or(HeaderValue::from_static(""))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The test vector used by the Standard Webhooks reference libraries.
    #[test]
    fn signature_matches_the_reference_test_vector() {
        let key = Key::parse("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").expect("a key");
        let signature = key.sign(
            "msg_p5jXN8AQM9LWM0D4loKWxJek",
            1_614_265_330,
            r#"{"test": 2432232314}"#,
        );
        assert_eq!(signature, "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
    }

    #[test]
    fn malformed_secrets_are_rejected() {
        let of = |bytes: usize| format!("whsec_{}", STANDARD.encode(vec![7; bytes]));
        for bytes in [24, 64] {
            assert!(Key::parse(&of(bytes)).is_some());
        }
        for secret in [
            of(23),
            of(65),
            of(32)[6..].to_owned(),
            "whsec_%%".to_owned(),
        ] {
            assert!(Key::parse(&secret).is_none(), "{secret}");
        }
    }
}
