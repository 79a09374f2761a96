//! One envelope can be written in many ways, and each is read.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use holdfast_pki::{
    ber::{Element, OCTET_STRING, encode},
    pem,
};
use proptest::{prelude::*, sample::Index};

use super::{
    super::{open_unauthenticated, seal_authenticated, seal_unauthenticated},
    fixture::CERTIFICATES,
};
use crate::certificates::KeyedCertificate;

const DATA: &[u8] = b"some data that fills three blocks of AES";

/// Writes DER as BER. The choices select the form of each length, and which strings are split.
fn to_ber(value: Element<'_>, choices: &mut dyn Iterator<Item = u8>) -> Vec<u8> {
    const CONSTRUCTED: u8 = 0x20;
    const CIPHERTEXT: u8 = 0x80;
    let choice = choices.next().unwrap();
    let is_string = [OCTET_STRING, CIPHERTEXT].contains(&value.tag);
    let (tag, content) = if is_string && choice & 0x80 != 0 {
        let (first, second) = value.content.split_at(value.content.len() / 2);
        let parts = [first, second].map(|part| encode(OCTET_STRING, &[part]));
        (value.tag | CONSTRUCTED, parts.concat())
    } else if value.tag & CONSTRUCTED != 0 {
        let children = value.children().unwrap().into_iter();
        let content = children.flat_map(|child| to_ber(child, choices)).collect();
        (value.tag, content)
    } else {
        (value.tag, value.content.to_vec())
    };
    let length = (content.len() as u32).to_be_bytes();
    match choice % 3 {
        0 if tag & CONSTRUCTED != 0 => [&[tag, 0x80][..], &content, &[0, 0]].concat(),
        1 => [&[tag, 0x84][..], &length, &content].concat(),
        _ => encode(tag, &[&content]),
    }
}

/// An envelope in BER, perhaps with the padding of a database's column.
fn envelope_in_ber() -> impl Strategy<Value = (&'static KeyedCertificate, Vec<u8>)> {
    let choices = prop::collection::vec(any::<u8>(), 1..60);
    (any::<Index>(), any::<bool>(), choices, 0..3_usize).prop_map(
        |(index, is_authenticated, choices, padding)| {
            let certificate = index.get(&CERTIFICATES[..]);
            let der = if is_authenticated {
                seal_authenticated(certificate.chain(), DATA)
            } else {
                seal_unauthenticated(certificate.chain(), DATA)
            };
            let der = der.unwrap();
            let (value, _) = Element::first(&der).unwrap();
            let ber = to_ber(value, &mut choices.into_iter().cycle());
            (certificate, [ber, vec![0; padding]].concat())
        },
    )
}

proptest! {
    #[test]
    fn every_form_of_ber_is_read((certificate, envelope) in envelope_in_ber()) {
        let opened = open_unauthenticated([certificate].into_iter(), &envelope).unwrap();
        prop_assert_eq!(opened.expose(), DATA);
    }
}

#[test]
fn text_is_read_in_utf8_and_utf16() {
    let certificate = &CERTIFICATES[0];
    let der = seal_unauthenticated(certificate.chain(), DATA).unwrap();
    let base64 = BASE64_STANDARD.encode(&der);
    let texts = [
        pem("CMS", &der),
        format!("007, für Sie\n{}", pem("PKCS7", &der)),
        certificate.chain().to_pem() + &pem("CMS", &der),
        format!("MIME-Version: 1.0\n\n{base64}\n\n"),
        base64,
    ];
    let lines = |text: &String| [text.clone(), text.replace('\n', "\r\n")];
    for text in texts.iter().flat_map(lines) {
        let marked = format!("\u{FEFF}{text}");
        let encodings: [Vec<u8>; 4] = [
            text.clone().into_bytes(),
            marked.clone().into_bytes(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        ];
        for (number, bytes) in encodings.iter().enumerate() {
            let opened = open_unauthenticated([certificate].into_iter(), bytes);
            let opened = opened.unwrap_or_else(|error| panic!("{number} of {text}: {error}"));
            assert_eq!(opened.expose(), DATA);
        }
    }
}
