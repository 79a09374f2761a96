//! Private keys that never leave a hardware security module (HSM).

use std::{fmt, path::Path, sync::Arc};

use aws_lc_rs::digest;
use cryptoki::{
    context::{CInitializeArgs, CInitializeFlags, Pkcs11},
    error::{Error, RvError},
    mechanism::{
        Mechanism, MechanismType,
        eddsa::{EddsaParams, EddsaSignatureScheme},
        rsa::{PkcsMgfType, PkcsPssParams},
    },
    object::{Attribute, ObjectClass, ObjectHandle},
    session::{Session, UserType},
    types::AuthPin,
};
use der::{Encode as _, Sequence, asn1::UintRef};
use parking_lot::Mutex;
use rustls::{
    SignatureAlgorithm, SignatureScheme,
    crypto::aws_lc_rs::default_provider,
    pki_types::SubjectPublicKeyInfoDer,
    sign::{Signer, SigningKey},
};

use super::{CertificateChain, CertificateError, KeyUri};

/// A security module of this host: its PKCS#11 library and the PIN.
///
/// Clones share the library, which is loaded once in a process.
///
/// ```no_run
/// use holdfast_client::{Client, certificates::SecurityModule};
///
/// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
/// let module = SecurityModule::load("/usr/lib/softhsm/libsofthsm2.so", std::env::var("PKCS11_PIN")?)?;
/// let certificate = client.tls_certificate("web".parse()?).security_module(module).open().await?;
/// println!("{:?}", certificate.status());
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct SecurityModule {
    library: Pkcs11,
    pin: Arc<Pin>,
}

/// A PIN that is not sent again once it was refused, because a token locks itself after a few attempts.
struct Pin(Mutex<Option<AuthPin>>);

impl Pin {
    fn log_in(
        &self,
        attempt: impl FnOnce(&AuthPin) -> Result<(), Error>,
    ) -> Result<(), CertificateError> {
        let mut pin = self.0.lock();
        let valid = pin.as_ref().ok_or_else(|| {
            CertificateError::SecurityModule(
                "the security module has refused the PIN; restart the service with the right one"
                    .to_owned(),
            )
        })?;
        match attempt(valid) {
            Ok(()) | Err(Error::Pkcs11(RvError::UserAlreadyLoggedIn, _)) => Ok(()),
            Err(error) => {
                use RvError::{PinExpired, PinIncorrect, PinInvalid, PinLenRange, PinLocked};
                if matches!(
                    error,
                    Error::Pkcs11(
                        PinExpired | PinIncorrect | PinInvalid | PinLenRange | PinLocked,
                        _
                    )
                ) {
                    *pin = None;
                }
                Err(failed(&error))
            }
        }
    }
}

impl SecurityModule {
    /// Loads the PKCS#11 library of a security module, such as `/usr/lib/softhsm/libsofthsm2.so`. Load only a
    /// library that you trust, because it runs in this process.
    pub fn load(library: impl AsRef<Path>, pin: String) -> Result<Self, CertificateError> {
        let path = library.as_ref();
        let library = Pkcs11::new(path).map_err(|error| {
            CertificateError::SecurityModule(format!(
                "{} cannot be loaded: {error}",
                path.display()
            ))
        })?;
        match library.initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK)) {
            Ok(()) | Err(Error::Pkcs11(RvError::CryptokiAlreadyInitialized, _)) => {}
            Err(error) => return Err(failed(&error)),
        }
        Ok(Self {
            library,
            pin: Arc::new(Pin(Mutex::new(Some(AuthPin::from(pin))))),
        })
    }

    /// A key for rustls. Fails if the module cannot sign for the certificate.
    pub(super) fn signing_key(
        &self,
        uri: &KeyUri,
        chain: &CertificateChain,
    ) -> Result<ModuleKey, CertificateError> {
        let mut key = ModuleKey {
            shared: Arc::new(SharedKey {
                module: self.clone(),
                uri: uri.clone(),
                open: Mutex::new(Some(self.open(uri)?)),
            }),
            schemes: Vec::new(),
        };
        // The proof shows which signatures the key can make, too.
        let challenge: [u8; 32] = rand::random();
        let (mut signed, mut failure) = (false, None);
        for scheme in SCHEMES {
            match key.shared.sign(scheme, &challenge) {
                Ok(signature) if is_valid(chain, scheme, &challenge, &signature) => {
                    key.schemes.push(scheme);
                }
                Ok(_) => signed = true,
                // Each kind of key fails with the schemes of the others.
                Err(error) => failure = Some(error),
            }
        }
        match failure {
            _ if !key.schemes.is_empty() => Ok(key),
            Some(error) if !signed => Err(error),
            _ => Err(CertificateError::Mismatch {
                subject: chain.info().subject.clone(),
            }),
        }
    }

    fn open(&self, uri: &KeyUri) -> Result<OpenKey, CertificateError> {
        let slots = self.library.get_slots_with_token();
        let slot = slots
            .map_err(|error| failed(&error))?
            .into_iter()
            .find(|slot| {
                self.library.get_token_info(*slot).is_ok_and(|token| {
                    uri.matches_token(
                        token.label(),
                        token.manufacturer_id(),
                        token.model(),
                        token.serial_number(),
                    )
                })
            });
        let slot = slot.ok_or_else(|| missing("token", uri))?;
        let session = self
            .library
            .open_ro_session(slot)
            .map_err(|error| failed(&error))?;
        self.pin
            .log_in(|pin| session.login(UserType::User, Some(pin)))?;
        let mut wanted = vec![Attribute::Class(ObjectClass::PRIVATE_KEY)];
        wanted.extend(uri.object().map(|label| Attribute::Label(label.into())));
        wanted.extend(uri.id().map(|id| Attribute::Id(id.to_vec())));
        match session
            .find_objects(&wanted)
            .map_err(|error| failed(&error))?[..]
        {
            [key] => Ok(OpenKey { session, key }),
            [] => Err(missing("private key", uri)),
            _ => Err(CertificateError::SecurityModule(format!(
                "several private keys match {uri}; add the attribute id"
            ))),
        }
    }
}

/// A private key in a security module.
#[derive(Debug)]
pub(super) struct ModuleKey {
    shared: Arc<SharedKey>,
    schemes: Vec<SignatureScheme>,
}

struct SharedKey {
    module: SecurityModule,
    uri: KeyUri,
    /// `None` after a failure.
    open: Mutex<Option<OpenKey>>,
}

struct OpenKey {
    session: Session,
    key: ObjectHandle,
}

#[derive(Debug)]
struct ModuleSigner {
    key: Arc<SharedKey>,
    scheme: SignatureScheme,
}

impl SigningKey for ModuleKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let scheme = self
            .schemes
            .iter()
            .find(|scheme| offered.contains(scheme))?;
        Some(Box::new(ModuleSigner {
            key: Arc::clone(&self.shared),
            scheme: *scheme,
        }))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        match self.schemes.first() {
            Some(SignatureScheme::RSA_PSS_SHA256 | SignatureScheme::RSA_PKCS1_SHA256) => {
                SignatureAlgorithm::RSA
            }
            Some(SignatureScheme::ED25519) => SignatureAlgorithm::ED25519,
            _ => SignatureAlgorithm::ECDSA,
        }
    }
}

impl Signer for ModuleSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        let signature = self.key.sign(self.scheme, message);
        signature.map_err(|error| rustls::Error::General(error.to_string()))
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}

impl SharedKey {
    /// Opens the key again after a failure, since the module may have been restarted.
    fn sign(&self, scheme: SignatureScheme, message: &[u8]) -> Result<Vec<u8>, CertificateError> {
        let mut open = self.open.lock();
        if let Some(key) = &*open {
            match key.sign(scheme, message) {
                Err(Error::Pkcs11(reason, _)) if is_lost(&reason) => *open = None,
                signed => return signed.map_err(|error| failed(&error)),
            }
        }
        let key = open.insert(self.module.open(&self.uri)?);
        key.sign(scheme, message).map_err(|error| failed(&error))
    }
}

impl OpenKey {
    fn sign(&self, scheme: SignatureScheme, message: &[u8]) -> Result<Vec<u8>, Error> {
        let ecdsa = |algorithm| {
            let digest = digest::digest(algorithm, message);
            let signature = self
                .session
                .sign(&Mechanism::Ecdsa, self.key, digest.as_ref())?;
            encode(&signature).ok_or(Error::InvalidValue)
        };
        match scheme {
            SignatureScheme::ECDSA_NISTP256_SHA256 => ecdsa(&digest::SHA256),
            SignatureScheme::ECDSA_NISTP384_SHA384 => ecdsa(&digest::SHA384),
            SignatureScheme::ECDSA_NISTP521_SHA512 => ecdsa(&digest::SHA512),
            SignatureScheme::ED25519 => {
                let mechanism = Mechanism::Eddsa(EddsaParams::new(EddsaSignatureScheme::Pure));
                self.session.sign(&mechanism, self.key, message)
            }
            SignatureScheme::RSA_PSS_SHA256 => {
                let parameters = PkcsPssParams {
                    hash_alg: MechanismType::SHA256,
                    mgf: PkcsMgfType::MGF1_SHA256,
                    s_len: 32.into(),
                };
                let mechanism = Mechanism::Sha256RsaPkcsPss(parameters);
                self.session.sign(&mechanism, self.key, message)
            }
            SignatureScheme::RSA_PKCS1_SHA256 => {
                self.session
                    .sign(&Mechanism::Sha256RsaPkcs, self.key, message)
            }
            _ => Err(Error::NotSupported),
        }
    }
}

impl fmt::Debug for SecurityModule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecurityModule(..)")
    }
}

impl fmt::Debug for SharedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SharedKey({})", self.uri)
    }
}

/// PKCS#11 returns both numbers of an ECDSA signature one after the other; TLS expects DER (RFC 3279, 2.2.3).
fn encode(signature: &[u8]) -> Option<Vec<u8>> {
    #[derive(Sequence)]
    struct EcdsaSignature<'s> {
        r: UintRef<'s>,
        s: UintRef<'s>,
    }

    let (r, s) = signature.split_at(signature.len() / 2);
    let signature = EcdsaSignature {
        r: UintRef::new(r).ok()?,
        s: UintRef::new(s).ok()?,
    };
    signature.to_der().ok()
}

fn is_valid(
    chain: &CertificateChain,
    scheme: SignatureScheme,
    message: &[u8],
    signature: &[u8],
) -> bool {
    // Only the key, because webpki refuses some certificates that `import` accepts.
    let key = SubjectPublicKeyInfoDer::from(chain.info().public_key.as_slice());
    let Ok(key) = webpki::RawPublicKeyEntity::try_from(&key) else {
        return false;
    };
    let known = default_provider().signature_verification_algorithms.mapping;
    let algorithms = known.iter().find(|(known, _)| *known == scheme);
    // TLS 1.3 allows only the first, whose curve is the one that the scheme names.
    let algorithm = algorithms.and_then(|(_, algorithms)| algorithms.first());
    algorithm.is_some_and(|algorithm| key.verify_signature(*algorithm, message, signature).is_ok())
}

fn is_lost(reason: &RvError) -> bool {
    matches!(
        reason,
        RvError::SessionHandleInvalid
            | RvError::SessionClosed
            | RvError::ObjectHandleInvalid
            | RvError::KeyHandleInvalid
            | RvError::UserNotLoggedIn
            | RvError::DeviceRemoved
            | RvError::DeviceError
            | RvError::TokenNotPresent
    )
}

fn missing(what: &str, uri: &KeyUri) -> CertificateError {
    CertificateError::SecurityModule(format!(
        "the security module of this host has no {what} that matches {uri}"
    ))
}

fn failed(error: &Error) -> CertificateError {
    CertificateError::SecurityModule(format!("the security module failed: {error}"))
}

/// The preferred first.
const SCHEMES: [SignatureScheme; 6] = [
    SignatureScheme::ECDSA_NISTP256_SHA256,
    SignatureScheme::ECDSA_NISTP384_SHA384,
    SignatureScheme::ECDSA_NISTP521_SHA512,
    SignatureScheme::ED25519,
    SignatureScheme::RSA_PSS_SHA256,
    SignatureScheme::RSA_PKCS1_SHA256,
];

#[cfg(test)]
mod tests {
    use cryptoki::context::Function;

    use super::*;

    #[test]
    fn a_refused_pin_is_not_sent_again() {
        let pin = Pin(Mutex::new(Some(AuthPin::from("1234".to_owned()))));
        let refusal = |reason| move |_: &AuthPin| Err(Error::Pkcs11(reason, Function::Login));
        pin.log_in(refusal(RvError::DeviceError)).unwrap_err();
        pin.log_in(|_| Ok(())).unwrap();
        pin.log_in(refusal(RvError::PinIncorrect)).unwrap_err();
        let again = pin.log_in(|_| panic!("it was sent again")).unwrap_err();
        assert!(again.to_string().contains("refused the PIN"), "{again}");
    }
}
