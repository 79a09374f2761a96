//! Who receives the CA's key, and who renews whose certificate.

use std::{
    fs,
    time::{Duration, SystemTime},
};

use holdfast_proto::{
    peer::v1::{AuthorityKeyRequest, node_client::NodeClient},
    v1,
};
use holdfast_raft::{Dial as _, PeerNode, Purpose};
use holdfast_server::{
    internal::{
        identity::{
            NodeKey,
            authority::to_pem,
            tls::{NodeTls, PeerDialer},
        },
        join::{JoinOptions, join},
    },
    node::Node,
};
use tonic::transport::Channel;

use crate::nodes::{Clients as _, Nodes, PATIENCE, eventually, free_address, reason, restart};

/// A client for calls between nodes.
fn peer(from: &Node, to: &Node) -> NodeClient<Channel> {
    let peer = PeerNode {
        id: to.replica().id(),
        name: to.name().to_string(),
        address: to.address().to_string(),
    };
    let dialer = PeerDialer::new(tls(from));
    NodeClient::new(dialer.channel(&peer, Purpose::Heartbeat).unwrap())
}

fn tls(node: &Node) -> NodeTls {
    node.dir().tls(SystemTime::now()).unwrap()
}

/// The folder of a removed member, started at the address of its successor with the same name, has acknowledged writes for it.
#[tokio::test]
async fn a_node_answers_nothing_that_is_meant_for_another_member() {
    let nodes = Nodes::one().await;
    let node = &nodes.all[0];
    let dialer = PeerDialer::new(tls(node));
    for (offset, answers) in [(0, true), (1, false)] {
        let meant = PeerNode {
            id: holdfast_proto::NodeId(node.replica().id().0 + offset),
            name: node.name().to_string(),
            address: node.address().to_string(),
        };
        let channel = dialer.channel(&meant, Purpose::Heartbeat).unwrap();
        let mut raft = holdfast_proto::peer::v1::raft_client::RaftClient::new(channel);
        let answer = raft
            .ping(holdfast_proto::peer::v1::PingRequest::default())
            .await;
        assert_eq!(answer.is_ok(), answers, "{answer:?}");
    }
    nodes.shutdown().await;
}

#[tokio::test]
async fn a_learner_receives_the_ca_key_only_after_promotion() {
    let mut nodes = Nodes::one().await;
    nodes.join("n2", v1::Role::Learner).await;
    let [voter, learner] = &nodes.all[..] else {
        panic!("two nodes");
    };
    let mut asked = peer(learner, voter);
    let refused = asked
        .authority_key(AuthorityKeyRequest { generation: 0 })
        .await;
    let refused = refused.unwrap_err();
    assert_eq!(reason(&refused), "not_allowed", "{refused}");
    assert!(refused.message().contains("promoted"), "{refused}");
    let question = v1::CreateTokenRequest::default();
    let at_learner = learner.cluster().create_token(question).await;
    assert_eq!(reason(&at_learner.unwrap_err()), "no_authority");
    assert!(!learner.dir().holds_authority());

    let promotion = v1::PromoteRequest {
        request: None,
        id: learner.replica().id().0,
    };
    voter.cluster().promote(promotion).await.unwrap();
    let key = |node: &Node| node.dir().authority().map(|found| found.key().to_der());
    eventually("the key to come", || learner.dir().holds_authority()).await;
    assert_eq!(key(learner).unwrap(), key(voter).unwrap());
    nodes.shutdown().await;
}

#[tokio::test]
async fn a_voter_renews_a_learners_certificate() {
    let mut nodes = Nodes::one().await;
    let path = nodes.path("n2");
    let options = JoinOptions {
        dir: path.clone(),
        name: "n2".parse().unwrap(),
        listen: free_address(),
        advertise: None,
        http: None,
        etcd: None,
        key_protector: holdfast_seal::Protector::File,
        token: nodes.token(v1::Role::Learner).await.parse().unwrap(),
        patience: PATIENCE,
    };
    drop(join(&options, SystemTime::now()).await.unwrap());

    // As if it had joined ten months ago.
    let file = path.join("tls/node.crt");
    let key = NodeKey::from_pem(&fs::read_to_string(path.join("tls/node.key")).unwrap()).unwrap();
    let authority = nodes.all[0].dir().authority().unwrap();
    let long_ago = SystemTime::now() - Duration::from_secs(300 * 24 * 60 * 60);
    let old = authority.sign_node(&options.name, &key.public_key(), &options.listen, long_ago);
    let old = to_pem(&old.unwrap());
    fs::write(&file, &old).unwrap();
    let learner = restart(&path).await;
    let identity = tls(&learner).identity().clone();
    eventually("a certificate for another year", || {
        let now = fs::read_to_string(&file).unwrap();
        now != old && !tls(&learner).is_due(SystemTime::now())
    })
    .await;
    assert_eq!(tls(&learner).identity(), &identity);
    assert!(!learner.dir().holds_authority());
    nodes.all.push(learner);
    nodes.shutdown().await;
}
