//! Reads all keys with a prefix at one revision, then keeps a mirror of them.
//!
//! Run `kvd dev` in one terminal; in another, with the context that it prints:
//! `HOLDFAST_CONTEXT=… cargo run -p holdfast-client --example read_prefix -- shop/`

use std::{env, error::Error, time::Duration};

use holdfast_client::{Client, Context, KeyRange, RangeOptions};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let prefix = env::args().nth(1).unwrap_or_default();
    let client = Client::connect(&Context::discover()?).await?;

    // All pages come from the same revision.
    let page = client
        .range_all(KeyRange::prefix(&prefix), RangeOptions::default())
        .await?;
    println!("{} keys at revision {}", page.entries.len(), page.revision);
    for entry in &page.entries {
        println!("{} by {}", entry.key, entry.author);
    }

    // A mirror keeps the keys in memory, can be read without a server, and reports its age.
    let mirror = client.mirror(prefix).await?;
    loop {
        println!("{} keys, {:?} old", mirror.read().len(), mirror.age());
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}
