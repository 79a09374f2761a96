//! A client of etcd's JSON interface that speaks only HTTP/1.1 and TLS 1.2.

use std::{
    sync::{Arc, LazyLock},
    time::Duration,
};

use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, SerializeOptions};
use serde_json::Value as Json;
use tonic::Code;
use ureq::{
    Agent,
    tls::{Certificate, ClientCert, PrivateKey, TlsConfig},
};

use super::{Endpoints, wire::Refusal};

/// A client of one node.
#[derive(Clone)]
pub struct Gateway {
    /// Has the certificates, and takes no HTTP status for an error.
    pub agent: Agent,
    /// Without a path.
    pub url: String,
}

impl Gateway {
    /// Shows no certificate if that of `endpoints` is empty.
    pub fn new(endpoints: &Endpoints, node: usize) -> anyhow::Result<Self> {
        let mut provider = rustls::crypto::aws_lc_rs::default_provider();
        provider
            .cipher_suites
            .retain(|suite| suite.tls13().is_none());
        provider
            .kx_groups
            .retain(|group| group.usable_for_version(rustls::ProtocolVersion::TLSv1_2));
        let mut tls = TlsConfig::builder().unversioned_rustls_crypto_provider(Arc::new(provider));
        if let Some(own) = &endpoints.certificates {
            tls = tls.root_certs([Certificate::from_pem(own.ca.as_ref())?].into());
            if !own.cert.is_empty() {
                let chain = [Certificate::from_pem(own.cert.as_ref())?];
                tls = tls.client_cert(Some(ClientCert::new_with_certs(
                    &chain,
                    PrivateKey::from_pem(own.key.as_ref())?,
                )));
            }
        }
        let config = Agent::config_builder()
            .tls_config(tls.build())
            .proxy(None)
            .http_status_as_error(false)
            .timeout_global(Some(TIMEOUT));
        Ok(Self {
            agent: config.build().into(),
            url: endpoints.urls[node].clone(),
        })
    }

    /// The status and the body of a GET request. Blocks.
    pub fn get(&self, path: &str) -> anyhow::Result<(u16, String)> {
        let mut response = self.agent.get(format!("{}{path}", self.url)).call()?;
        Ok((
            response.status().as_u16(),
            response.body_mut().read_to_string()?,
        ))
    }

    /// The status and the JSON documents of a response, as they arrive. Blocks.
    pub fn post(
        &self,
        path: &str,
        headers: &[(&str, &str)],
        body: &str,
    ) -> anyhow::Result<(u16, impl Iterator<Item = Json> + use<>)> {
        let request = self.agent.post(format!("{}/v3/{path}", self.url));
        let request = headers.iter().fold(request, |request, (name, value)| {
            request.header(*name, *value)
        });
        let (head, body) = request.send(body)?.into_parts();
        let lines = std::io::BufRead::lines(std::io::BufReader::new(body.into_reader()));
        Ok((
            head.status.as_u16(),
            lines.map_while(|line| serde_json::from_str(&line.ok()?).ok()),
        ))
    }

    /// Calls a method of the services KV and Lease by its gRPC path. Panics if the response is not in the canonical form.
    pub(super) async fn call<A: Message + Default>(
        &self,
        method: &str,
        request: impl Message,
    ) -> Result<A, Refusal> {
        let (service, name) = method[1..].split_once('/').expect("a gRPC path");
        let service = POOL
            .get_service_by_name(service)
            .expect("a service of etcd");
        let method = service
            .methods()
            .find(|method| method.name() == name)
            .expect("a method of etcd");
        let path = match name.strip_prefix("Lease") {
            Some(name) => format!("lease/{name}"),
            None => format!("kv/{}", name.replace("Compact", "compaction")),
        };
        let mut message = DynamicMessage::new(method.input());
        message
            .transcode_from(&request)
            .expect("the method's request");
        let (gateway, body) = (self.clone(), canonical(&message).to_string());
        let posting = tokio::task::spawn_blocking(move || {
            let (status, documents) = gateway
                .post(&path.to_lowercase(), &[], &body)
                .expect("the node responds");
            (status, documents.last().expect("a JSON response"))
        });
        let (status, mut json) = posting.await.expect("the request completes");
        if method.is_server_streaming() {
            json = json[if status == 200 { "result" } else { "error" }].take();
        }
        if status != 200 {
            return Err(Refusal {
                code: Code::from(json["code"].as_i64().expect("an error has a code") as i32),
                text: json["message"].as_str().unwrap_or_default().to_owned(),
            });
        }
        let response =
            DynamicMessage::deserialize(method.output(), &json).expect("only known fields");
        let mut expected = canonical(&response);
        // An empty store writes its revision although it is the default.
        if json["header"]["revision"] == "0" {
            expected["header"]["revision"] = "0".into();
        }
        assert_eq!(expected, json, "{}", self.url);
        Ok(response.transcode_to().expect("the method's response"))
    }
}

fn canonical(message: &DynamicMessage) -> Json {
    let options = SerializeOptions::new().use_proto_field_name(true);
    message
        .serialize_with_options(serde_json::value::Serializer, &options)
        .expect("every message has a JSON form")
}

static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(holdfast_proto::etcd::DESCRIPTORS).expect("the descriptors are valid")
});

const TIMEOUT: Duration = Duration::from_secs(60);
