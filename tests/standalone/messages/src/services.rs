//! Generates a server trait and a client for each service. The code shared by all calls is
//! handwritten, in `etcd::grpc`.

use prost_build::{Method, Service, ServiceGenerator};
use std::collections::BTreeSet;
use std::fmt::Write;

/// Feature gate for code that needs the HTTP stack.
const FEATURE: &str = "#[cfg(feature = \"grpc\")]";

#[derive(Default)]
pub(crate) struct Services {
    /// Request and response types used by the current file's services.
    message_types: BTreeSet<String>,
}

impl ServiceGenerator for Services {
    fn generate(&mut self, service: Service, text: &mut String) {
        for method in &service.methods {
            self.message_types.extend([method.input_type.clone(), method.output_type.clone()]);
        }
        let module = service.name.to_lowercase();
        let written =
            client(&service, &module, text).and_then(|()| server(&service, &module, text));
        written.expect("writing to a String cannot fail");
    }

    fn finalize(&mut self, text: &mut String) {
        let message_types: Vec<String> =
            std::mem::take(&mut self.message_types).into_iter().collect();
        if !message_types.is_empty() {
            text.push_str(&format!(
                "{FEATURE}\ncrate::grpc::messages!({});\n",
                message_types.join(", ")
            ));
        }
    }
}

fn client(service: &Service, module: &str, text: &mut String) -> std::fmt::Result {
    let name = &service.name;
    writeln!(text, "/// Generated gRPC client.\n{FEATURE}\npub mod {module}_client {{")?;
    writeln!(
        text,
        "    use crate::grpc::client::{{Client, GrpcTransport}};
    use crate::grpc::Streaming;
    use tonic::codec::CompressionEncoding;
    use tonic::codegen::http::Uri;
    use tonic::{{IntoRequest, IntoStreamingRequest, Response, Status}};
    #[derive(Debug, Clone)]
    pub struct {name}Client<T>(Client<T>);
    impl<T: GrpcTransport> {name}Client<T> {{
        pub fn new(connection: T) -> Self {{ Self(Client::new(connection)) }}
        pub fn with_origin(connection: T, origin: Uri) -> Self {{ Self(Client::with_origin(connection, origin)) }}
        #[must_use]
        pub fn max_decoding_message_size(self, bytes: usize) -> Self {{ Self(self.0.max_decoding_message_size(bytes)) }}
        #[must_use]
        pub fn send_compressed(self, encoding: CompressionEncoding) -> Self {{ Self(self.0.send_compressed(encoding)) }}"
    )?;
    for method in &service.methods {
        let path = format!("/{}.{}/{}", service.package, service.proto_name, method.proto_name);
        let rust = &method.name;
        let input = local(&method.input_type);
        let output = local(&method.output_type);
        let (request, output) = match kind(method) {
            "unary" => (format!("IntoRequest<{input}>"), output),
            "server_streaming" => (format!("IntoRequest<{input}>"), format!("Streaming<{output}>")),
            _ => {
                (format!("IntoStreamingRequest<Message = {input}>"), format!("Streaming<{output}>"))
            }
        };
        writeln!(
            text,
            "        pub async fn {rust}(&mut self, request: impl {request}) -> Result<Response<{output}>, Status> {{
            self.0.{}(\"{path}\", request).await
        }}",
            kind(method)
        )?;
    }
    writeln!(text, "    }}\n}}")
}

fn server(service: &Service, module: &str, text: &mut String) -> std::fmt::Result {
    let name = &service.name;
    writeln!(text, "/// Generated gRPC server.\n{FEATURE}\npub mod {module}_server {{")?;
    writeln!(
        text,
        "    use crate::grpc::Streaming;
    use crate::grpc::server::{{CallHandler, HandlerResult, not_implemented}};
    use std::future::Future;
    use std::sync::Arc;
    use tonic::Request;
    use tonic::codegen::BoxStream;
    /// The service's methods. Each returns `Unimplemented` by default.
    pub trait {name}: Send + Sync + 'static {{"
    )?;
    for method in &service.methods {
        let rust = &method.name;
        let input = local(&method.input_type);
        let output = local(&method.output_type);
        let (input, output) = match kind(method) {
            "unary" => (input, output),
            "server_streaming" => (input, format!("BoxStream<{output}>")),
            _ => (format!("Streaming<{input}>"), format!("BoxStream<{output}>")),
        };
        writeln!(
            text,
            "        fn {rust}(&self, _: Request<{input}>) -> impl Future<Output = HandlerResult<{output}>> + Send {{
            not_implemented()
        }}"
        )?;
    }
    writeln!(
        text,
        "    }}
    /// Returns a handler for one call of the method `name`, or `None` if there is no such method.
    pub fn method<S: {name}>(service: &Arc<S>, name: &str) -> Option<CallHandler> {{
        let service = service.clone();
        Some(match name {{"
    )?;
    for method in &service.methods {
        writeln!(
            text,
            "            \"{}\" => CallHandler::{}(move |request| async move {{ \
             service.{}(request).await }}),",
            method.proto_name,
            kind(method),
            method.name
        )?;
    }
    writeln!(text, "            _ => return None,\n        }})\n    }}\n}}")
}

/// Returns the name of the `etcd::grpc` function for the method's streaming mode.
fn kind(method: &Method) -> &'static str {
    match (method.client_streaming, method.server_streaming) {
        (false, false) => "unary",
        (false, true) => "server_streaming",
        (true, true) => "streams",
        (true, false) => panic!("{}: client-only streaming is not supported", method.proto_name),
    }
}

/// Returns a type's path relative to a service module.
fn local(name: &str) -> String {
    format!("super::{name}")
}
