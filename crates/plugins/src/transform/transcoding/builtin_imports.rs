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
        "google/longrunning/operations.proto",
        "import 'google/protobuf/any.proto'; import 'google/protobuf/duration.proto';
        import 'google/protobuf/empty.proto'; import 'google/rpc/status.proto';
        message Operation {
            string name = 1; google.protobuf.Any metadata = 2; bool done = 3;
            oneof result { google.rpc.Status error = 4; google.protobuf.Any response = 5; }
        }
        message OperationInfo { string response_type = 1; string metadata_type = 2; }
        message GetOperationRequest { string name = 1; }
        message CancelOperationRequest { string name = 1; }
        message DeleteOperationRequest { string name = 1; }
        message WaitOperationRequest { string name = 1; google.protobuf.Duration timeout = 2; }
        message ListOperationsRequest {
            string filter = 1; int32 page_size = 2; string page_token = 3; string name = 4;
            bool return_partial_success = 5;
        }
        message ListOperationsResponse {
            repeated Operation operations = 1; string next_page_token = 2; repeated string unreachable = 3;
        }
        service Operations {
            rpc GetOperation(GetOperationRequest) returns (Operation) {
                option (google.api.http).get = '/v1/{name=operations/**}';
            }
            rpc CancelOperation(CancelOperationRequest) returns (google.protobuf.Empty) {
                option (google.api.http) = { post: '/v1/{name=operations/**}:cancel' body: '*' };
            }
            rpc DeleteOperation(DeleteOperationRequest) returns (google.protobuf.Empty) {
                option (google.api.http).delete = '/v1/{name=operations/**}';
            }
            rpc WaitOperation(WaitOperationRequest) returns (Operation);
            rpc ListOperations(ListOperationsRequest) returns (ListOperationsResponse) {
                option (google.api.http).get = '/v1/{name=operations}';
            }
        }",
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
        "google/rpc/context/attribute_context.proto",
        "import 'google/protobuf/any.proto'; import 'google/protobuf/duration.proto';
        import 'google/protobuf/struct.proto'; import 'google/protobuf/timestamp.proto';
        message AttributeContext {
            Peer source = 1; Peer destination = 2; Request request = 3; Response response = 4; Resource resource = 5;
            Api api = 6; Peer origin = 7; repeated google.protobuf.Any extensions = 8;
            message Api { string service = 1; string operation = 2; string protocol = 3; string version = 4; }
            message Auth {
                string principal = 1; repeated string audiences = 2; string presenter = 3;
                google.protobuf.Struct claims = 4; repeated string access_levels = 5;
            }
            message Peer {
                string ip = 1; int64 port = 2; map<string, string> labels = 6; string principal = 7;
                string region_code = 8;
            }
            message Request {
                string id = 1; string method = 2; map<string, string> headers = 3; string path = 4; string host = 5;
                string scheme = 6; string query = 7; google.protobuf.Timestamp time = 9; int64 size = 10;
                string protocol = 11; string reason = 12; Auth auth = 13; string origin = 14;
            }
            message Resource {
                string service = 1; string name = 2; string type = 3; map<string, string> labels = 4; string uid = 5;
                map<string, string> annotations = 6; string display_name = 7; google.protobuf.Timestamp create_time = 8;
                google.protobuf.Timestamp update_time = 9; google.protobuf.Timestamp delete_time = 10;
                string etag = 11; string location = 12;
            }
            message Response {
                int64 code = 1; int64 size = 2; map<string, string> headers = 3; google.protobuf.Timestamp time = 4;
                google.protobuf.Duration backend_latency = 5;
            }
        }",
    ),
    (
        "google/rpc/context/audit_context.proto",
        "import 'google/protobuf/struct.proto';
        message AuditContext {
            bytes audit_log = 1; google.protobuf.Struct scrubbed_request = 2;
            google.protobuf.Struct scrubbed_response = 3; int32 scrubbed_response_item_count = 4;
            string target_resource = 5;
        }",
    ),
    (
        "google/rpc/error_details.proto",
        "import 'google/protobuf/duration.proto';
        message BadRequest {
            repeated FieldViolation field_violations = 1;
            message FieldViolation {
                string field = 1; string description = 2; string reason = 3; LocalizedMessage localized_message = 4;
            }
        }
        message DebugInfo { repeated string stack_entries = 1; string detail = 2; }
        message ErrorInfo { string reason = 1; string domain = 2; map<string, string> metadata = 3; }
        message Help { repeated Link links = 1; message Link { string description = 1; string url = 2; } }
        message LocalizedMessage { string locale = 1; string message = 2; }
        message PreconditionFailure {
            repeated Violation violations = 1;
            message Violation { string type = 1; string subject = 2; string description = 3; }
        }
        message QuotaFailure {
            repeated Violation violations = 1;
            message Violation {
                string subject = 1; string description = 2; string api_service = 3; string quota_metric = 4;
                string quota_id = 5; map<string, string> quota_dimensions = 6; int64 quota_value = 7;
                optional int64 future_quota_value = 8;
            }
        }
        message RequestInfo { string request_id = 1; string serving_data = 2; }
        message ResourceInfo {
            string resource_type = 1; string resource_name = 2; string owner = 3; string description = 4;
        }
        message RetryInfo { google.protobuf.Duration retry_delay = 1; }",
    ),
    (
        "google/rpc/http.proto",
        "message HttpHeader { string key = 1; string value = 2; }
        message HttpRequest { string method = 1; string uri = 2; repeated HttpHeader headers = 3; bytes body = 4; }
        message HttpResponse { int32 status = 1; string reason = 2; repeated HttpHeader headers = 3; bytes body = 4; }",
    ),
    (
        "google/rpc/status.proto",
        "import 'google/protobuf/any.proto';
        message Status { int32 code = 1; string message = 2; repeated google.protobuf.Any details = 3; }",
    ),
    (
        "google/type/calendar_period.proto",
        "enum CalendarPeriod {
            CALENDAR_PERIOD_UNSPECIFIED = 0; DAY = 1; WEEK = 2; FORTNIGHT = 3; MONTH = 4; QUARTER = 5; HALF = 6;
            YEAR = 7;
        }",
    ),
    (
        "google/type/color.proto",
        "import 'google/protobuf/wrappers.proto';
        message Color { float red = 1; float green = 2; float blue = 3; google.protobuf.FloatValue alpha = 4; }",
    ),
    ("google/type/date.proto", "message Date { int32 year = 1; int32 month = 2; int32 day = 3; }"),
    (
        "google/type/datetime.proto",
        "import 'google/protobuf/duration.proto';
        message TimeZone { string id = 1; string version = 2; }
        message DateTime {
            int32 year = 1; int32 month = 2; int32 day = 3; int32 hours = 4; int32 minutes = 5; int32 seconds = 6;
            int32 nanos = 7; oneof time_offset { google.protobuf.Duration utc_offset = 8; TimeZone time_zone = 9; }
        }",
    ),
    (
        "google/type/dayofweek.proto",
        "enum DayOfWeek {
            DAY_OF_WEEK_UNSPECIFIED = 0; MONDAY = 1; TUESDAY = 2; WEDNESDAY = 3; THURSDAY = 4; FRIDAY = 5; SATURDAY = 6;
            SUNDAY = 7;
        }",
    ),
    ("google/type/decimal.proto", "message Decimal { string value = 1; }"),
    (
        "google/type/expr.proto",
        "message Expr { string expression = 1; string title = 2; string description = 3; string location = 4; }",
    ),
    ("google/type/fraction.proto", "message Fraction { int64 numerator = 1; int64 denominator = 2; }"),
    (
        "google/type/interval.proto",
        "import 'google/protobuf/timestamp.proto';
        message Interval { google.protobuf.Timestamp start_time = 1; google.protobuf.Timestamp end_time = 2; }",
    ),
    ("google/type/latlng.proto", "message LatLng { double latitude = 1; double longitude = 2; }"),
    ("google/type/localized_text.proto", "message LocalizedText { string text = 1; string language_code = 2; }"),
    ("google/type/money.proto", "message Money { string currency_code = 1; int64 units = 2; int32 nanos = 3; }"),
    (
        "google/type/month.proto",
        "enum Month {
            MONTH_UNSPECIFIED = 0; JANUARY = 1; FEBRUARY = 2; MARCH = 3; APRIL = 4; MAY = 5; JUNE = 6; JULY = 7;
            AUGUST = 8; SEPTEMBER = 9; OCTOBER = 10; NOVEMBER = 11; DECEMBER = 12;
        }",
    ),
    (
        "google/type/phone_number.proto",
        "message PhoneNumber {
            oneof kind { string e164_number = 1; ShortCode short_code = 2; } string extension = 3;
            message ShortCode { string region_code = 1; string number = 2; }
        }",
    ),
    (
        "google/type/postal_address.proto",
        "message PostalAddress {
            int32 revision = 1; string region_code = 2; string language_code = 3; string postal_code = 4;
            string sorting_code = 5; string administrative_area = 6; string locality = 7; string sublocality = 8;
            repeated string address_lines = 9; repeated string recipients = 10; string organization = 11;
        }",
    ),
    ("google/type/quaternion.proto", "message Quaternion { double x = 1; double y = 2; double z = 3; double w = 4; }"),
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

    #[test]
    fn a_method_may_return_an_operation_and_a_file_may_serve_them() {
        let text = "syntax = 'proto3'; import public 'google/longrunning/operations.proto';
            import 'google/type/color.proto';
            service S { rpc Paint(google.type.Color) returns (google.longrunning.Operation) {
                option (google.longrunning.operation_info) = { response_type: 'A' metadata_type: 'B' };
            } }";
        let file = load(&[("a.proto", text)]).unwrap();
        let called = |path: &str| file.rules.find(&http::Method::GET, path.as_bytes()).unwrap().binding.method.name();
        assert_eq!(["/v1/operations", "/v1/operations/7"].map(called), ["ListOperations", "GetOperation"]);
    }
}
