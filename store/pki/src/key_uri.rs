//! Where a private key is in a hardware security module.

use std::{fmt, str::FromStr};

use super::CertificateError;

/// The address of a private key in a security module that every host can reach (RFC 7512), such as
/// `pkcs11:token=shop;object=web`. The attributes `token`, `manufacturer`, `model`, `serial`, `object` and `id` are
/// supported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyUri {
    text: String,
    token: Option<String>,
    manufacturer: Option<String>,
    model: Option<String>,
    serial: Option<String>,
    object: Option<String>,
    id: Option<Vec<u8>>,
}

impl KeyUri {
    /// Returns the label of the token that holds the key, if the address has one.
    pub fn token(&self) -> Option<&str> {
        self.token.as_deref()
    }

    /// Whether the address selects a token with these properties.
    pub fn matches_token(
        &self,
        label: &str,
        manufacturer: &str,
        model: &str,
        serial: &str,
    ) -> bool {
        let wanted = [&self.token, &self.manufacturer, &self.model, &self.serial];
        let mut pairs = wanted.into_iter().zip([label, manufacturer, model, serial]);
        pairs.all(|(wanted, found)| wanted.as_ref().is_none_or(|wanted| wanted == found))
    }

    /// Returns the label of the key, if the address has one.
    pub fn object(&self) -> Option<&str> {
        self.object.as_deref()
    }

    /// Returns the identifier of the key, if the address has one.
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
            manufacturer: None,
            model: None,
            serial: None,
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
                ("manufacturer", Ok(text)) => uri.manufacturer = Some(text),
                ("model", Ok(text)) => uri.model = Some(text),
                ("serial", Ok(text)) => uri.serial = Some(text),
                ("type", _) => {}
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
        bytes.extend(hex::decode(part.get(..2)?).ok()?);
        bytes.extend(&part.as_bytes()[2..]);
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_attribute_of_a_token_must_match() {
        let uri: KeyUri = "pkcs11:token=shop;manufacturer=Acme;model=X;serial=7;object=web"
            .parse()
            .unwrap();
        assert!(uri.matches_token("shop", "Acme", "X", "7"));
        assert!(!uri.matches_token("shop", "Acme", "X", "8"));
        assert!(!uri.matches_token("shop", "Acme", "Y", "7"));
        assert!(!uri.matches_token("shop", "Other", "X", "7"));
    }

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
