use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt::Debug;
use std::net::IpAddr;
use std::time::Duration;

use serde::Deserialize;
use serde_json::json;

use super::*;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Old {
    job: String,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct New {
    job: String,
    #[serde(default)]
    priority: u8,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Tagged<T> {
    Push(T),
    From { address: IpAddr, value: serde_json::Value },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged<T> {
    Number(u64),
    Other(T),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Flat<T> {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    tags: Vec<String>,
    #[serde(flatten)]
    rest: T,
}

fn old() -> Old {
    Old { job: "mail".to_owned() }
}

fn new(priority: u8) -> New {
    New { job: "mail".to_owned(), priority }
}

#[track_caller]
fn survives<T: Debug + PartialEq + Serialize + DeserializeOwned>(value: T) {
    let Encoded { bytes, shape, decoded } = encode_verified(&value).unwrap();
    assert_eq!(decoded, value);
    assert_eq!(decode_all::<T>(&bytes).as_ref(), Ok(&value));
    assert_eq!(decode_shaped::<T>(&bytes, shape), Ok(value));
}

#[test]
fn the_types_that_postcard_refuses_read_back() {
    let value = json!({"a": [1, -2, 0.5, null, "b"], "c": {}});
    survives(Tagged::Push(old()));
    survives(Tagged::<Old>::From { address: [10, 0, 0, 1].into(), value: value.clone() });
    survives(vec![Untagged::Number(7), Untagged::Other(old())]);
    survives(Flat { tags: Vec::new(), rest: new(3) });
    survives(Flat { tags: vec!["a".to_owned()], rest: value.clone() });
    survives(value);
    survives((u128::MAX, i128::MIN, f64::INFINITY, 0.1_f32, 'é', (), Duration::MAX));
    survives((0..50).map(|key| ((key, -key), HashSet::from([1, 2, 3]))).collect::<HashMap<_, _>>());
    survives((0..50).map(|key| (key.to_string(), new(key))).collect::<HashMap<_, _>>());
    assert!(encode_verified(&f64::NAN).unwrap().decoded.is_nan());
}

#[test]
fn what_would_not_read_back_is_refused_with_the_reason() {
    #[derive(Serialize, Deserialize)]
    struct Skips {
        #[serde(skip_serializing_if = "Vec::is_empty")]
        jobs: Vec<u8>,
    }
    fn why<T: Serialize + DeserializeOwned>(value: T) -> String {
        encode_verified(&value).err().unwrap()
    }
    assert_eq!(
        why(Skips { jobs: Vec::new() }),
        "it cannot be read back: missing field `jobs`, which needs a `#[serde(default)]`"
    );
    assert!(why(Some(None::<u8>)).starts_with("it reads back as another value"));
    assert!(why(Tagged::Push(7)).starts_with("it cannot be encoded: cannot serialize tagged"));
    let deep = (0..DEPTH).fold(json!(0), |inner, _| json!([inner]));
    assert_eq!(why(deep), "it cannot be read back: depth limit exceeded");
}

fn read_as<T: Serialize + DeserializeOwned>(value: &impl Serialize) -> Result<T, String> {
    decode_shaped(&encode(value)?, fingerprint::unordered(value)?.shape)
}

#[test]
fn an_unknown_field_is_found_wherever_it_is() {
    let errors = [
        read_as::<Old>(&new(0)).err(),
        read_as::<Tagged<Old>>(&Tagged::Push(new(1))).err(),
        read_as::<Untagged<Old>>(&Untagged::Other(new(1))).err(),
        read_as::<Flat<Old>>(&Flat { tags: Vec::new(), rest: new(1) }).err(),
        read_as::<BTreeMap<u8, Vec<Old>>>(&BTreeMap::from([(1, vec![new(1)])])).err(),
        read_as::<(New, Old)>(&(new(1), new(1))).err(),
    ];
    for (place, error) in errors.into_iter().enumerate() {
        assert_eq!(error.as_deref(), Some("unknown field `priority`"), "{place}");
    }
}

#[test]
fn a_later_version_reads_earlier_commands() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Later {
        #[serde(alias = "job")]
        task: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        priority: Option<u64>,
    }
    #[derive(Serialize)]
    struct Explicit {
        job: String,
        priority: Option<u8>,
    }
    let later = || Ok(Later { task: "mail".to_owned(), priority: None });
    assert_eq!(read_as(&old()), Ok(new(0)));
    assert_eq!(read_as(&old()), later());
    assert_eq!(read_as(&Explicit { job: "mail".to_owned(), priority: None }), later());
}
