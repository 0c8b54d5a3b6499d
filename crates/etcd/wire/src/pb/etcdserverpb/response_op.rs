#[derive(Clone, PartialEq, ::prost::Oneof)]
pub enum Response {
    #[prost(message, tag = "1")]
    ResponseRange(super::RangeResponse),
    #[prost(message, tag = "2")]
    ResponsePut(super::PutResponse),
    #[prost(message, tag = "3")]
    ResponseDeleteRange(super::DeleteRangeResponse),
    #[prost(message, tag = "4")]
    ResponseTxn(super::TxnResponse),
}
