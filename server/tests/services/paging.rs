//! Ranges that are read in pages, through both APIs.

use holdfast_proto::{
    etcd::etcdserverpb::{RangeRequest, kv_client::KvClient},
    v1,
};

use crate::{
    nodes::{Clients as _, Nodes},
    secrets::with_keyring,
};

#[tokio::test]
async fn each_page_counts_the_remaining_keys_of_its_revision() {
    let nodes = Nodes::one_plain().await;
    let client = with_keyring(&nodes).await;
    let key = |number: u64| format!("a/{number:03}");
    let puts = (0..300).map(|number| client.put(key(number), "value"));
    futures::future::try_join_all(puts).await.unwrap();
    client
        .secrets()
        .put("a/100-secret", b"x".to_vec())
        .await
        .unwrap();
    let node = &nodes.all[0];
    let address = format!("http://{}", node.etcd_address().unwrap());
    let mut etcd = KvClient::connect(address).await.unwrap();
    let revision = node.replica().store().view().revision();
    let mut deleted = 0;
    for start in (0..280).step_by(20) {
        if start >= 60 {
            client.delete(key(299 - deleted)).await.unwrap();
            deleted += 1;
        }
        for (revision, count) in [(revision, 300 - start), (0, 300 - start - deleted)] {
            let range = Some(v1::KeyRange {
                key: key(start).into(),
                end: "a0".into(),
            });
            let request = v1::RangeRequest {
                range,
                revision,
                limit: 20,
                ..v1::RangeRequest::default()
            };
            let page = node.kv().range(request).await.unwrap().into_inner();
            assert_eq!(
                (page.count, page.entries.len()),
                (count + u64::from(start <= 100), 20)
            );

            let request = RangeRequest {
                key: key(start).into(),
                range_end: "a0".into(),
                revision: revision.cast_signed(),
                limit: 20,
                ..RangeRequest::default()
            };
            let page = etcd.range(request).await.unwrap().into_inner();
            assert_eq!((page.count, page.more), (count.cast_signed(), true));
            assert_eq!(page.kvs[19].key, key(start + 19));
        }
    }
    nodes.shutdown().await;
}
