//! Declarations of the files that many `.proto` files import, for users who have no copy of them.

/// Declares `HTTP_RULE_OPTION`.
pub(super) const HTTP_RULE_FILE: &str = "tidegate/rule.proto";
/// The option that replaces `google.api.http`. As in Kong, a file may then lack the import, and one rule may have
/// several HTTP methods.
pub(super) const HTTP_RULE_OPTION: &str = "tidegate.http";

/// Returns the source of a built-in import.
pub(super) fn source(name: &str) -> Option<String> {
    if OPTIONS_ONLY.contains(&name) {
        return Some(String::new());
    }
    let (_, declarations) = TYPES.iter().find(|(file, _)| *file == name)?;
    let package = name.rsplit_once('/')?.0.replace('/', ".");
    Some(format!("syntax = 'proto3'; package {package}; {declarations}"))
}

/// Files that declare options. They can be empty, because options are removed or replaced before they are resolved.
const OPTIONS_ONLY: &[&str] = &[
    "buf/validate/validate.proto",
    "github.com/gogo/protobuf/gogoproto/gogo.proto",
    "gnostic/openapi/v3/annotations.proto",
    "gogoproto/gogo.proto",
    "google/api/annotations.proto",
    "google/api/client.proto",
    "google/api/field_behavior.proto",
    "google/api/field_info.proto",
    "google/api/resource.proto",
    "google/api/routing.proto",
    "google/api/visibility.proto",
    "openapi/v3/annotations.proto",
    "protoc-gen-openapiv2/options/annotations.proto",
    "protoc-gen-openapiv2/options/openapiv2.proto",
    "protoc-gen-swagger/options/annotations.proto",
    "validate/validate.proto",
];

/// Files with types, whose package is their folder.
const TYPES: &[(&str, &str)] = &[
    (
        HTTP_RULE_FILE,
        "import 'google/protobuf/descriptor.proto';
        extend google.protobuf.MethodOptions { Rule http = 536870911; }
        message Custom { string kind = 1; string path = 2; }
        message Rule {
            string get = 1; string put = 2; string post = 3; string delete = 4; string patch = 5; Custom custom = 6;
            string body = 7; string response_body = 8; repeated Rule additional_bindings = 9; string selector = 10;
        }",
    ),
    ("google/api/http.proto", "message HttpRule {}"),
    (
        "google/api/httpbody.proto",
        "import 'google/protobuf/any.proto';
        message HttpBody { string content_type = 1; bytes data = 2; repeated google.protobuf.Any extensions = 3; }",
    ),
    (
        "google/rpc/code.proto",
        "enum Code {
            OK = 0; CANCELLED = 1; UNKNOWN = 2; INVALID_ARGUMENT = 3; DEADLINE_EXCEEDED = 4; NOT_FOUND = 5;
            ALREADY_EXISTS = 6; PERMISSION_DENIED = 7; RESOURCE_EXHAUSTED = 8; FAILED_PRECONDITION = 9; ABORTED = 10;
            OUT_OF_RANGE = 11; UNIMPLEMENTED = 12; INTERNAL = 13; UNAVAILABLE = 14; DATA_LOSS = 15;
            UNAUTHENTICATED = 16;
        }",
    ),
    (
        "google/rpc/status.proto",
        "import 'google/protobuf/any.proto';
        message Status { int32 code = 1; string message = 2; repeated google.protobuf.Any details = 3; }",
    ),
    ("google/type/date.proto", "message Date { int32 year = 1; int32 month = 2; int32 day = 3; }"),
    ("google/type/decimal.proto", "message Decimal { string value = 1; }"),
    (
        "google/type/interval.proto",
        "import 'google/protobuf/timestamp.proto';
        message Interval { google.protobuf.Timestamp start_time = 1; google.protobuf.Timestamp end_time = 2; }",
    ),
    ("google/type/latlng.proto", "message LatLng { double latitude = 1; double longitude = 2; }"),
    ("google/type/money.proto", "message Money { string currency_code = 1; int64 units = 2; int32 nanos = 3; }"),
    (
        "google/type/timeofday.proto",
        "message TimeOfDay { int32 hours = 1; int32 minutes = 2; int32 seconds = 3; int32 nanos = 4; }",
    ),
];

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::transform::transcoding::tests::load;

    #[test]
    fn all_built_in_imports_compile_together() {
        let names = OPTIONS_ONLY.iter().chain(TYPES.iter().map(|(name, _)| name));
        let imports: String = names.map(|name| format!("import '{name}';")).collect();
        load(&[("a.proto", &imports)]).unwrap();
    }
}
