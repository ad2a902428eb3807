//! The `--peer` option: `ID=HOST:PORT`, or a list of them as etcd takes it.

use std::str::FromStr;

use coracle::NodeId;

/// The nodes that one `--peer` names.
#[derive(Clone, Debug)]
pub struct Peers(pub Vec<(NodeId, String)>);

impl FromStr for Peers {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let list = text.trim_end().strip_suffix(',').unwrap_or(text);
        list.split(',').map(parse_peer).collect::<Result<_, _>>().map(Self)
    }
}

fn parse_peer(text: &str) -> Result<(NodeId, String), String> {
    let form = "it must have the form ID=HOST:PORT";
    let (id, address) = text.split_once('=').ok_or(form)?;
    let invalid = |_| format!("{id:?} is not an id: {form}, where ID is a number");
    Ok((NodeId(id.trim().parse().map_err(invalid)?), address.to_owned()))
}
