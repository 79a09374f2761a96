use super::{
    super::{Decryptor, Encryptor},
    fixture::{Algorithm, certificate},
};

#[test]
fn every_generation_of_a_certificate_decrypts_its_data() {
    for algorithm in [Algorithm::Rsa2048, Algorithm::P256, Algorithm::P384] {
        let generations = [(); 3].map(|()| algorithm.certificate());
        let envelopes: Vec<_> = generations
            .iter()
            .enumerate()
            .map(|(index, one)| {
                let encryptor = Encryptor::new(one.chain().clone()).unwrap();
                encryptor
                    .seal_unauthenticated(format!("data {index}").as_bytes())
                    .unwrap()
            })
            .collect();
        let decryptor = Decryptor::new(generations.into());
        for (index, envelope) in envelopes.iter().enumerate() {
            let opened = decryptor.open_unauthenticated(envelope).unwrap();
            assert_eq!(opened.text().unwrap(), format!("data {index}"));
        }
    }
}

#[test]
fn a_certificate_renewed_with_the_same_key_decrypts_older_data() {
    for algorithm in [Algorithm::Rsa2048, Algorithm::P256] {
        let key = algorithm.key();
        let [old, new] = [(); 2].map(|()| certificate(&key, |_| {}));
        assert_ne!(old.chain().info().serial, new.chain().info().serial);
        let envelope = Encryptor::new(old.chain().clone()).unwrap();
        let envelope = envelope.seal_unauthenticated(b"data").unwrap();
        let decryptor = Decryptor::new(vec![algorithm.certificate(), new]);
        assert_eq!(
            decryptor.open_unauthenticated(&envelope).unwrap().expose(),
            b"data"
        );
    }
}
