#[derive(Clone, PartialEq, ::prost::Oneof)]
pub enum Request {
    #[prost(message, tag = "1")]
    RequestRange(super::RangeRequest),
    #[prost(message, tag = "2")]
    RequestPut(super::PutRequest),
    #[prost(message, tag = "3")]
    RequestDeleteRange(super::DeleteRangeRequest),
    #[prost(message, tag = "4")]
    RequestTxn(super::TxnRequest),
}
