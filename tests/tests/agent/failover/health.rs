//! Health checks, and what follows when they fail.

use holdfast_tests::{
    harness::{failover::nginx_settings, ports},
    recovery,
};

use super::site;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs nginx"]
async fn https_asks_the_named_site() {
    let mut site = site(1, 1, "").await;
    let shares = site.cluster.folder().join("shares");
    recovery::set_up(&site.cluster.context_file(), &shares)
        .await
        .unwrap();
    site.operator
        .ok("certificate issue web --dns shop.example")
        .await;
    let [port] = ports::free();
    let listen = format!(
        "127.0.0.1:{port} ssl; ssl_certificate tls/current/fullchain.pem; ssl_certificate_key tls/current/key.pem; \
         keepalive_timeout 0; if ($ssl_server_name != shop.example) {{ return 421; }} \
         if ($host != shop.example) {{ return 404; }} server_name shop.example"
    );
    site.agents[0]
        .write("nginx.conf", &nginx_settings(&listen, "fine"))
        .unwrap();
    let settings = format!(
        "needs = ['certificate:web']\nhealth = {{ url = 'https://127.0.0.1:{port}/', server_name = 'shop.example' }}\n\
         [[certificate]]\nname = 'web'\nfolder = '@DIR@/tls'"
    );
    let nginx = r#"exec nginx -e stderr -p "$PWD" -c nginx.conf"#;
    site.configure(0, &settings, nginx).unwrap();
    site.start_all().await.unwrap();
}
