#[derive(Clone, PartialEq, Eq, Hash, ::prost::Oneof)]
pub enum RequestUnion {
    #[prost(message, tag = "1")]
    CreateRequest(super::WatchCreateRequest),
    #[prost(message, tag = "2")]
    CancelRequest(super::WatchCancelRequest),
    #[prost(message, tag = "3")]
    ProgressRequest(super::WatchProgressRequest),
}
