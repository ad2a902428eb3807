//! The OpenAPI description against the router, in both directions.

use std::collections::BTreeSet;

use axum::body::{Body, to_bytes};
use axum::http::{Request, Response};
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use serde_json::Value;

use super::*;
use crate::backend::NoCluster;

async fn call(method: &str, target: &str) -> Response<Body> {
    let router = all(Clients::new(Arc::new(NoCluster)), Arc::default());
    let (_running, stopping) = tokio::sync::watch::channel(false);
    let router = router.layer(Extension(Stopping(stopping)));
    let request = Request::builder().method(method).uri(target).body(Body::empty()).unwrap();
    TowerToHyperService::new(router).call(request).await.unwrap()
}

/// Each operation with its method and path.
fn operations() -> Vec<(String, String, Value)> {
    let description: Value = serde_json::from_str(DESCRIPTION).unwrap();
    let mut all = Vec::new();
    for (path, methods) in description["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let mut operation = operation.clone();
            for parameter in operation["parameters"].as_array_mut().into_iter().flatten() {
                if let Some(name) = parameter["$ref"].as_str() {
                    *parameter = description.pointer(&name[1..]).expect(name).clone();
                }
            }
            all.push((method.to_uppercase(), path.clone(), operation));
        }
    }
    all
}

fn example(path: &str) -> String {
    path.split_once('{').map_or_else(|| path.to_owned(), |(start, _)| format!("{start}1"))
}

#[tokio::test]
async fn the_description_has_every_route_and_no_other() {
    let mut served = BTreeSet::new();
    // That one only explains a mistake.
    for path in table(Arc::default(), Watches::new(false))
        .paths
        .into_iter()
        .filter(|path| *path != "/v1/kv/")
    {
        let refusal = call("TRACE", &example(path)).await;
        let methods = refusal.headers()[header::ALLOW].to_str().unwrap().split(',');
        let methods = methods.filter(|method| *method != "HEAD");
        served.extend(methods.map(|method| format!("{method} {}", path.replace('*', ""))));
    }
    let described = operations().into_iter().map(|(method, path, _)| format!("{method} {path}"));
    assert_eq!(served, described.collect());
}

#[tokio::test]
async fn every_described_query_parameter_is_accepted() {
    let mut checked = 0;
    for (method, path, operation) in operations() {
        let parameters = operation["parameters"].as_array().into_iter().flatten();
        let query: Vec<_> = parameters.filter(|parameter| parameter["in"] == "query").collect();
        for parameter in &query {
            let used = query.iter().filter(|it| *it == parameter || it["required"] == true);
            let pair = |it: &&Value| format!("{}={}", it["name"], it["example"]).replace('"', "");
            let target =
                format!("{}?{}", example(&path), used.map(pair).collect::<Vec<_>>().join("&"));
            // A valid request gets as far as the cluster.
            let body = to_bytes(call(&method, &target).await.into_body(), 1024).await.unwrap();
            let body = String::from_utf8_lossy(&body);
            assert!(body.contains("no cluster"), "{method} {target}: {body}");
            checked += 1;
        }
    }
    assert!(checked > 25, "{checked}");
}
