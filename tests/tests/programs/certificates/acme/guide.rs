//! The issuer of the guide, with a name server that accepts every update.

use std::{fs, time::Duration};

use holdfast_tests::harness::wait;
use tokio::net::UdpSocket;

use super::pebble::{BINDING, Pebble, SCRIPT};
use crate::certificates::Subject;

const GUIDE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/guides/acme.md");

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: lego pauses between the names"]
async fn the_settings_of_the_guide_obtain_a_certificate_for_six_names() {
    let subject = Subject::start(1).await;
    let pebble = Pebble::with_binding(&subject.files).await;
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let name_server = socket.local_addr().unwrap().to_string();
    tokio::spawn(serve_names(socket));
    subject.write("tsig", "c2VjcmV0");

    let guide = fs::read_to_string(GUIDE).unwrap();
    let (_, rest) = guide.split_once("```toml\n").unwrap();
    let mut issuers = rest.split_once("```").unwrap().0.to_owned();
    let trust = format!("LEGO_CA_CERTIFICATES={}", pebble.certificate.display());
    // lego must ask no other name server than this one.
    let local = [
        "rfc2136",
        "--dns.disable-cp",
        "--dns.resolvers",
        &name_server,
    ];
    let options = [&local[..], &BINDING].concat().join("\", \"");
    for (example, own) in [
        ("\"env\"", format!("\"env\", \"{trust}\"")),
        ("rfc2136", options),
        ("ns.corp.example", name_server),
        ("/etc/holdfast-acme.secret", subject.path("tsig")),
        ("/usr/share/holdfast/acme-issuer.sh", SCRIPT.to_owned()),
        ("/var/lib/holdfast-acme", subject.path("acme")),
        (
            "https://ca.corp.example/acme/directory",
            pebble.directory.clone(),
        ),
    ] {
        assert!(issuers.contains(example), "{example}");
        issuers = issuers.replace(example, &own);
    }
    let folder = subject.cluster.dir(0);
    fs::write(folder.join("certificate-issuers.toml"), issuers).unwrap();

    let names = ["a", "b", "c", "d", "e", "f"].map(|host| format!("--dns {host}.corp.example"));
    let request = format!("certificate request shop --issuer acme {}", names.join(" "));
    subject.ok(&request).await;
    let ended = wait::until("the issuer", Duration::from_mins(6), || async {
        let shown = subject.show("shop").await;
        (!shown["certificate"].is_null() || !shown["problem"].is_null()).then_some(shown)
    });
    let shown = ended.await.unwrap();
    assert!(shown["problem"].is_null(), "{shown}");
    assert_eq!(shown["certificate"]["names"].as_array().unwrap().len(), 6);
}

/// Replies with the question alone, and for the start of a zone with a record for the name in the question (RFC 1035, 4.1).
async fn serve_names(socket: UdpSocket) {
    let mut query = [0; 4096];
    while let Ok((_, peer)) = socket.recv_from(&mut query).await {
        let name_bytes = query[HEADER_BYTES..].iter().position(|byte| *byte == 0);
        let type_at = HEADER_BYTES + name_bytes.unwrap() + 1;
        let is_update = query[2] & OPCODE != 0;
        let wants_zone = !is_update && query[type_at..].starts_with(&SOA);
        let mut reply = query[..type_at + 4].to_vec();
        reply[2] |= IS_REPLY;
        reply[3..HEADER_BYTES].copy_from_slice(&[0, 0, 1, 0, wants_zone.into(), 0, 0, 0, 0]);
        if wants_zone {
            // The name of the question, the type, the class IN, no lifetime, and 22 empty bytes of data.
            reply.extend([[0xC0, 12], SOA, [0, 1], [0, 0], [0, 0], [0, 22]].concat());
            reply.extend([0; 22]);
        }
        socket.send_to(&reply, peer).await.unwrap();
    }
}

const HEADER_BYTES: usize = 12;
const IS_REPLY: u8 = 0x80;
const OPCODE: u8 = 0x78;
const SOA: [u8; 2] = [0, 6];
