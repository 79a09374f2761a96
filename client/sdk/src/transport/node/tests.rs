use tonic::transport::Endpoint;

use super::*;
use crate::{ClientOptions, Context, transport::credentials::Credentials};

fn three() -> Nodes {
    let channel = || Endpoint::from_static("http://127.0.0.1:1").connect_lazy();
    let nodes = Nodes::from_channels([(); 3].map(|()| channel().into()).into()).unwrap();
    for (index, node) in nodes.all().iter().enumerate() {
        node.member.store(index as u64 + 1, Relaxed);
    }
    nodes
}

fn header(member: u64, term: u64) -> v1::Header {
    v1::Header {
        member,
        term,
        ..Default::default()
    }
}

#[tokio::test]
async fn writes_go_to_the_leader_and_reads_round_robin() {
    let nodes = three();
    let all = nodes.all();
    assert!(!nodes.apply_header(&all[0], &header(1, 5), Some(3)));
    for _ in 0..4 {
        let node = nodes.pick(Route::Leader, Needs::Majority, None).unwrap();
        assert!(Arc::ptr_eq(&node, &all[2]));
    }
    let mut seen: Vec<_> = (0..3)
        .map(|_| {
            nodes
                .pick(Route::Spread, Needs::Majority, None)
                .unwrap()
                .address
                .clone()
        })
        .collect();
    seen.sort();
    assert_eq!(seen, ["channel-0", "channel-1", "channel-2"]);
}

#[tokio::test]
async fn a_failed_node_is_avoided_until_it_responds() {
    let nodes = three();
    let all = nodes.all();
    nodes.record_unreachable(&all[1], Instant::now());
    for _ in 0..6 {
        let node = nodes.pick(Route::Spread, Needs::Majority, None).unwrap();
        assert!(!Arc::ptr_eq(&node, &all[1]));
    }
    nodes.record_unreachable(&all[0], Instant::now());
    let last = nodes.pick(Route::Spread, Needs::Majority, Some(&all[2]));
    assert!(last.is_some(), "a failed node is used if there is no other");
    nodes.record_response(&all[1], Needs::Node);
    assert_eq!(all[1].retry_at_ms(Needs::Majority), 0);
}

#[tokio::test]
async fn a_partitioned_node_still_serves_local_requests() {
    let nodes = three();
    let all = nodes.all();
    nodes.record_timeout(&all[1], Needs::Majority, Instant::now());
    // A local response says nothing about the majority.
    nodes.record_response(&all[1], Needs::Node);
    let picked = |needs| {
        (0..6).any(|_| {
            let node = nodes.pick(Route::Spread, needs, None).unwrap();
            Arc::ptr_eq(&node, &all[1])
        })
    };
    assert!(!picked(Needs::Majority));
    assert!(picked(Needs::Node));
    nodes.record_response(&all[1], Needs::Majority);
    assert!(picked(Needs::Majority));
}

#[tokio::test]
async fn witnesses_get_no_requests_even_as_leader() {
    let nodes = three();
    let all = nodes.all();
    all[1].note_witness(true);
    nodes.apply_header(&all[0], &header(1, 7), Some(2));
    nodes.record_unreachable(&all[0], Instant::now());
    nodes.record_unreachable(&all[2], Instant::now());
    for route in [Route::Leader, Route::Spread] {
        for _ in 0..6 {
            let node = nodes.pick(route, Needs::Majority, None).unwrap();
            assert!(!Arc::ptr_eq(&node, &all[1]));
        }
    }
    all[0].note_witness(true);
    assert!(
        nodes
            .pick(Route::Spread, Needs::Majority, Some(&all[2]))
            .is_none()
    );
}

#[tokio::test]
async fn an_older_term_does_not_change_the_leader() {
    let nodes = three();
    let all = nodes.all();
    nodes.apply_header(&all[0], &header(1, 7), Some(1));
    assert!(!nodes.apply_header(&all[1], &header(2, 6), Some(2)));
    let node = nodes.pick(Route::Leader, Needs::Majority, None).unwrap();
    assert!(Arc::ptr_eq(&node, &all[0]));
    assert!(
        nodes.apply_header(&all[1], &header(2, 8), None),
        "a new term triggers a refresh"
    );
}

#[tokio::test]
async fn the_leader_of_an_earlier_term_gets_no_further_writes() {
    let nodes = three();
    let all = nodes.all();
    nodes.apply_header(&all[0], &header(1, 7), Some(1));
    nodes.apply_header(&all[1], &header(2, 8), None);
    for _ in 0..3 {
        let node = nodes.pick(Route::Leader, Needs::Majority, None).unwrap();
        assert!(Arc::ptr_eq(&node, &all[1]));
    }
}

macro_rules! pem {
    ($name:literal) => {
        include_bytes!(concat!("../../../tests/suite/trust/", $name)).to_vec()
    };
}

fn list(term: u64, as_of_ms: u64, addresses: &[&str]) -> v1::MemberListResponse {
    let member = |(index, address): (usize, &&str)| v1::Member {
        id: index as u64 + 1,
        address: (*address).to_owned(),
        ..v1::Member::default()
    };
    v1::MemberListResponse {
        header: Some(header(1, term)),
        members: addresses.iter().enumerate().map(member).collect(),
        as_of_ms,
        ..v1::MemberListResponse::default()
    }
}

/// Nodes of a context with one endpoint.
fn nodes_of_context() -> Nodes {
    let context = Context {
        cluster: "home".to_owned(),
        endpoints: vec!["a:1".to_owned()],
        ca: pem!("ca.crt"),
        cert: pem!("client.crt"),
        key: pem!("client.key"),
        ..Context::default()
    };
    let credentials = Credentials::new(&context).unwrap();
    let dialer = Dialer::new(credentials, &ClientOptions::default());
    Nodes::from_endpoints(&context.endpoints, dialer).unwrap()
}

/// Member lists are requested concurrently. An older one that arrives last must not bring back a
/// removed member.
#[tokio::test]
async fn an_outdated_member_list_is_ignored() {
    let nodes = nodes_of_context();
    let known = || -> Vec<String> {
        let all = nodes.all();
        all.iter().map(|node| node.address().to_owned()).collect()
    };
    nodes.apply_members(&list(3, 2_000, &["a:1", "b:1"]));
    nodes.apply_members(&list(3, 1_000, &["a:1", "b:1", "removed:1"]));
    assert_eq!(known(), ["a:1", "b:1"], "an older list was applied");
    nodes.apply_members(&list(2, 1_500, &["a:1"]));
    assert_eq!(
        known(),
        ["a:1", "b:1"],
        "a list of an older term was applied"
    );
    nodes.apply_members(&list(3, 3_000, &["a:1", "b:1", "c:1"]));
    assert_eq!(known(), ["a:1", "b:1", "c:1"]);
    // A clock that was ahead must not block the lists of the next term.
    nodes.apply_members(&list(4, 1_000, &["a:1", "c:1"]));
    assert_eq!(known(), ["a:1", "c:1"]);
}

/// A client that starts with one address must learn the others before it loses that node.
#[tokio::test]
async fn members_are_fetched_after_the_first_response_and_a_leader_change() {
    let nodes = nodes_of_context();
    let node = Arc::clone(&nodes.all()[0]);
    assert!(
        nodes.apply_header(&node, &header(1, 5), Some(1)),
        "the other members are not known yet"
    );
    nodes.apply_members(&v1::MemberListResponse {
        header: Some(header(1, 5)),
        leader: 1,
        ..v1::MemberListResponse::default()
    });
    assert!(!nodes.apply_header(&node, &header(1, 5), Some(1)));
    assert!(
        nodes.apply_header(&node, &header(1, 6), Some(2)),
        "the leader has changed"
    );
    let changed = v1::Header {
        members_version: 9,
        ..header(1, 6)
    };
    assert!(
        nodes.apply_header(&node, &changed, Some(2)),
        "the members have changed"
    );
    nodes.apply_members(&v1::MemberListResponse {
        header: Some(changed.clone()),
        leader: 2,
        ..v1::MemberListResponse::default()
    });
    assert!(!nodes.apply_header(&node, &changed, Some(2)));
}

#[tokio::test]
async fn a_new_leader_is_not_asked_for_a_member_list_that_is_known() {
    let versioned = |term| v1::Header {
        members_version: 9,
        ..header(1, term)
    };
    for (first, is_asked) in [("a:1", false), ("behind-a-balancer:1", true)] {
        let nodes = nodes_of_context();
        nodes.apply_members(&v1::MemberListResponse {
            header: Some(versioned(5)),
            leader: 2,
            ..list(5, 0, &[first, "b:1"])
        });
        assert_eq!(
            nodes.apply_header(&nodes.all()[0], &versioned(6), Some(1)),
            is_asked
        );
    }
}
