//! Where a private key is in a hardware security module.

use std::{fmt, str::FromStr};

use super::CertificateError;

/// The address of a private key in a security module that every host can reach (RFC 7512), such as
/// `pkcs11:token=shop;object=web`. The attributes `token`, `object` and `id` are supported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyUri {
    text: String,
    token: Option<String>,
    object: Option<String>,
    id: Option<Vec<u8>>,
}

impl KeyUri {
    /// The label of the token.
    pub fn token(&self) -> Option<&str> {
        self.token.as_deref()
    }

    /// The label of the key.
    pub fn object(&self) -> Option<&str> {
        self.object.as_deref()
    }

    /// The identifier of the key.
    pub fn id(&self) -> Option<&[u8]> {
        self.id.as_deref()
    }
}

impl FromStr for KeyUri {
    type Err = CertificateError;

    fn from_str(text: &str) -> Result<Self, CertificateError> {
        let invalid = |why: &str| CertificateError::KeyUri(why.to_owned());
        let path = text
            .strip_prefix("pkcs11:")
            .ok_or_else(|| invalid("it does not begin with pkcs11:"))?;
        if path.contains('?') {
            // The text is not repeated, because it may contain a PIN.
            let why =
                "it contains a \"?\"; library and PIN belong to each host, so leave out this part";
            return Err(invalid(why));
        }
        let mut uri = Self {
            text: text.to_owned(),
            token: None,
            object: None,
            id: None,
        };
        for attribute in path.split(';').filter(|attribute| !attribute.is_empty()) {
            let (name, value) = attribute
                .split_once('=')
                .ok_or_else(|| invalid("an attribute has no value"))?;
            let value =
                decode(value).ok_or_else(|| invalid("a \"%\" has no hexadecimal digits"))?;
            let label = String::from_utf8(value.clone());
            match (name, label) {
                ("token", Ok(label)) => uri.token = Some(label),
                ("object", Ok(label)) => uri.object = Some(label),
                ("id", _) => uri.id = Some(value),
                // They say what kind of object it is, or describe the token further.
                ("type" | "manufacturer" | "model" | "serial", _) => {}
                _ => return Err(invalid("it has an unsupported attribute")),
            }
        }
        match (&uri.object, &uri.id) {
            (None, None) => Err(invalid("it names no key; add object=LABEL or id=%01")),
            _ => Ok(uri),
        }
    }
}

impl fmt::Display for KeyUri {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Resolves `%41`.
fn decode(text: &str) -> Option<Vec<u8>> {
    let mut parts = text.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let digits = part.get(..2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend(&part.as_bytes()[2..]);
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_are_decoded_and_secrets_are_refused() {
        let uri: KeyUri = "pkcs11:token=My%20shop;object=web;id=%01%fF;type=private"
            .parse()
            .unwrap();
        assert_eq!(uri.token(), Some("My shop"));
        assert_eq!(uri.object(), Some("web"));
        assert_eq!(uri.id(), Some(&[1, 255][..]));
        for (text, why) in [
            ("web", "pkcs11:"),
            ("pkcs11:token=shop", "names no key"),
            ("pkcs11:object", "has no value"),
            ("pkcs11:object=%4", "hexadecimal"),
            ("pkcs11:object=web;slot-id=1", "unsupported"),
            ("pkcs11:object=web?pin-value=hunter2", "leave out"),
        ] {
            let error = text.parse::<KeyUri>().unwrap_err().to_string();
            assert!(error.contains(why) && !error.contains("hunter2"), "{error}");
        }
    }
}
