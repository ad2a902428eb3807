//! The messages of etcd's API, with the field numbers of its protocol.
//!
//! A `oneof` is a set of optional fields, and numbers that are never negative are unsigned: both are
//! the same on the wire. Fields without an effect here are omitted, such as `serializable`.

use bytes::Bytes;
use serde_json::Value;

use crate::json::{Json, Names, is_field, write_key};

/// Defines messages with their protobuf and JSON forms. A field without a tag takes the next one.
macro_rules! messages {
    ($($message:ident {
        $($field:ident: $type:ty = ($($prost:tt)*) $([$($name:literal),*])?,)*
    })*) => {$(
        #[derive(Clone, PartialEq, prost::Message)]
        pub struct $message {
            $(#[prost($($prost)*)] pub $field: $type,)*
        }

        #[allow(unused_mut, unused_variables, reason = "a message may have no fields")]
        impl Json for $message {
            fn read(value: &Value, _: Names) -> Result<Self, String> {
                let mut message = Self::default();
                for (key, value) in value.as_object().ok_or("it must be an object")? {
                    $(if !value.is_null() && is_field(key, stringify!($field)) {
                        let read = Json::read(value, &[$($($name),*)?]);
                        message.$field = read.map_err(|why| format!("{key}: {why}"))?;
                    })*
                }
                Ok(message)
            }

            fn write(&self, out: &mut String, _: Names) {
                out.push('{');
                $(if !is_default(&self.$field) {
                    write_key(out, stringify!($field));
                    self.$field.write(out, &[$($($name),*)?]);
                })*
                out.push('}');
            }
        }
    )*};
}

messages! {
    Empty {}

    ResponseHeader {
        cluster_id: u64 = (uint64),
        member_id: u64 = (uint64),
        revision: u64 = (uint64),
        raft_term: u64 = (uint64),
    }

    HeaderResponse {
        header: Option<ResponseHeader> = (message, optional),
    }

    KeyValue {
        key: Bytes = (bytes = "bytes"),
        create_revision: u64 = (uint64),
        mod_revision: u64 = (uint64),
        version: u64 = (uint64),
        value: Bytes = (bytes = "bytes"),
        lease: i64 = (int64),
    }

    RangeRequest {
        key: Bytes = (bytes = "bytes"),
        range_end: Bytes = (bytes = "bytes"),
        limit: i64 = (int64),
        revision: i64 = (int64),
        sort_order: i32 = (int32) ["NONE", "ASCEND", "DESCEND"],
        sort_target: i32 = (int32) ["KEY", "VERSION", "CREATE", "MOD", "VALUE"],
        keys_only: bool = (bool, tag = "8"),
        count_only: bool = (bool),
        min_mod_revision: i64 = (int64),
        max_mod_revision: i64 = (int64),
        min_create_revision: i64 = (int64),
        max_create_revision: i64 = (int64),
    }

    RangeResponse {
        header: Option<ResponseHeader> = (message, optional),
        kvs: Vec<KeyValue> = (message, repeated),
        more: bool = (bool),
        count: u64 = (uint64),
    }

    PutRequest {
        key: Bytes = (bytes = "bytes"),
        value: Bytes = (bytes = "bytes"),
        lease: i64 = (int64),
        prev_kv: bool = (bool),
        ignore_value: bool = (bool),
        ignore_lease: bool = (bool),
    }

    PutResponse {
        header: Option<ResponseHeader> = (message, optional),
        prev_kv: Option<KeyValue> = (message, optional),
    }

    DeleteRangeRequest {
        key: Bytes = (bytes = "bytes"),
        range_end: Bytes = (bytes = "bytes"),
        prev_kv: bool = (bool),
    }

    DeleteRangeResponse {
        header: Option<ResponseHeader> = (message, optional),
        deleted: u64 = (uint64),
        prev_kvs: Vec<KeyValue> = (message, repeated),
    }

    RequestOp {
        request_range: Option<RangeRequest> = (message, optional),
        request_put: Option<PutRequest> = (message, optional),
        request_delete_range: Option<DeleteRangeRequest> = (message, optional),
        request_txn: Option<TxnRequest> = (message, optional),
    }

    ResponseOp {
        response_range: Option<RangeResponse> = (message, optional),
        response_put: Option<PutResponse> = (message, optional),
        response_delete_range: Option<DeleteRangeResponse> = (message, optional),
        response_txn: Option<TxnResponse> = (message, optional),
    }

    Compare {
        result: i32 = (int32) ["EQUAL", "GREATER", "LESS", "NOT_EQUAL"],
        target: i32 = (int32) ["VERSION", "CREATE", "MOD", "VALUE", "LEASE"],
        key: Bytes = (bytes = "bytes"),
        version: i64 = (int64),
        create_revision: i64 = (int64),
        mod_revision: i64 = (int64),
        value: Bytes = (bytes = "bytes"),
        lease: i64 = (int64),
        range_end: Bytes = (bytes = "bytes", tag = "64"),
    }

    TxnRequest {
        compare: Vec<Compare> = (message, repeated),
        success: Vec<RequestOp> = (message, repeated),
        failure: Vec<RequestOp> = (message, repeated),
    }

    TxnResponse {
        header: Option<ResponseHeader> = (message, optional),
        succeeded: bool = (bool),
        responses: Vec<ResponseOp> = (message, repeated),
    }

    CompactionRequest {
        revision: i64 = (int64),
    }

    WatchRequest {
        create_request: Option<WatchCreateRequest> = (message, optional),
        cancel_request: Option<WatchCancelRequest> = (message, optional),
        progress_request: Option<Empty> = (message, optional),
    }

    WatchCreateRequest {
        key: Bytes = (bytes = "bytes"),
        range_end: Bytes = (bytes = "bytes"),
        start_revision: i64 = (int64),
        progress_notify: bool = (bool),
        filters: Vec<i32> = (int32, repeated) ["NOPUT", "NODELETE"],
        prev_kv: bool = (bool),
        watch_id: i64 = (int64),
        fragment: bool = (bool),
    }

    WatchCancelRequest {
        watch_id: i64 = (int64),
    }

    WatchResponse {
        header: Option<ResponseHeader> = (message, optional),
        watch_id: i64 = (int64),
        created: bool = (bool),
        canceled: bool = (bool),
        compact_revision: u64 = (uint64),
        cancel_reason: String = (string),
        fragment: bool = (bool),
        events: Vec<Event> = (message, repeated, tag = "11"),
    }

    Event {
        kind: i32 = (int32) ["PUT", "DELETE"],
        kv: Option<KeyValue> = (message, optional),
        prev_kv: Option<KeyValue> = (message, optional),
    }

    LeaseGrantRequest {
        ttl: i64 = (int64),
        id: i64 = (int64),
    }

    LeaseResponse {
        header: Option<ResponseHeader> = (message, optional),
        id: i64 = (int64),
        ttl: u64 = (uint64),
    }

    Lease {
        id: i64 = (int64),
    }

    LeaseTimeToLiveRequest {
        id: i64 = (int64),
        keys: bool = (bool),
    }

    LeaseTimeToLiveResponse {
        header: Option<ResponseHeader> = (message, optional),
        id: i64 = (int64),
        ttl: i64 = (int64),
        granted_ttl: u64 = (uint64),
        keys: Vec<Bytes> = (bytes = "bytes", repeated),
    }

    LeaseLeasesResponse {
        header: Option<ResponseHeader> = (message, optional),
        leases: Vec<Lease> = (message, repeated),
    }

    ClusterMember {
        id: u64 = (uint64),
        name: String = (string),
        peer_urls: Vec<String> = (string, repeated),
        client_urls: Vec<String> = (string, repeated),
        is_learner: bool = (bool),
    }

    MemberListRequest {
        linearizable: bool = (bool),
    }

    MemberListResponse {
        header: Option<ResponseHeader> = (message, optional),
        members: Vec<ClusterMember> = (message, repeated),
    }

    StatusResponse {
        header: Option<ResponseHeader> = (message, optional),
        version: String = (string),
        db_size: u64 = (uint64),
        leader: u64 = (uint64),
        raft_index: u64 = (uint64),
        status_term: u64 = (uint64),
        raft_applied_index: u64 = (uint64),
        errors: Vec<String> = (string, repeated),
        db_size_in_use: u64 = (uint64),
        is_learner: bool = (bool),
        storage_version: String = (string),
        db_size_quota: u64 = (uint64),
        // Its fields describe a downgrade in progress, and there never is one.
        downgrade_info: Option<Empty> = (message, optional),
    }

    AlarmRequest {
        action: i32 = (int32) ["GET", "ACTIVATE", "DEACTIVATE"],
    }

    Alarm {
        alarmed_member: u64 = (uint64),
        alarm: i32 = (int32) ["NONE", "NOSPACE"],
    }

    AlarmResponse {
        header: Option<ResponseHeader> = (message, optional),
        alarms: Vec<Alarm> = (message, repeated),
    }

    CampaignRequest {
        name: Bytes = (bytes = "bytes"),
        lease: i64 = (int64),
        value: Bytes = (bytes = "bytes"),
    }

    CampaignResponse {
        header: Option<ResponseHeader> = (message, optional),
        leader: Option<LeaderKey> = (message, optional),
    }

    LeaderKey {
        name: Bytes = (bytes = "bytes"),
        key: Bytes = (bytes = "bytes"),
        rev: i64 = (int64),
        lease: i64 = (int64),
    }

    LeaderRequest {
        name: Bytes = (bytes = "bytes"),
    }

    LeaderResponse {
        header: Option<ResponseHeader> = (message, optional),
        kv: Option<KeyValue> = (message, optional),
    }

    ProclaimRequest {
        leader: Option<LeaderKey> = (message, optional),
        value: Bytes = (bytes = "bytes"),
    }

    ResignRequest {
        leader: Option<LeaderKey> = (message, optional),
    }

    LockRequest {
        name: Bytes = (bytes = "bytes"),
        lease: i64 = (int64),
    }

    LockResponse {
        header: Option<ResponseHeader> = (message, optional),
        key: Bytes = (bytes = "bytes"),
    }

    UnlockRequest {
        key: Bytes = (bytes = "bytes"),
    }

    HealthRequest {
        service: String = (string),
    }

    HealthResponse {
        status: i32 = (int32) ["UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"],
    }

    AuthenticateRequest {
        password: String = (string, tag = "2"),
    }

    AuthenticateResponse {
        header: Option<ResponseHeader> = (message, optional),
        token: String = (string),
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
