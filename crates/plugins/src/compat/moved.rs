//! The released names of modules that are now in other crates. These lists are closed.

pub mod acl {
    pub use tidegate_auth::acl::PLUGIN;
}
pub mod ai {
    pub mod ai_prompt_decorator {
        pub use tidegate_ai::ai_prompt_decorator::PLUGIN;
    }
    pub mod ai_prompt_guard {
        pub use tidegate_ai::ai_prompt_guard::PLUGIN;
    }
    pub mod ai_prompt_template {
        pub use tidegate_ai::ai_prompt_template::PLUGIN;
    }
    pub mod ai_proxy {
        pub use tidegate_ai::ai_proxy::PLUGIN;
    }
    pub mod ai_request_transformer {
        pub use tidegate_ai::ai_request_transformer::PLUGIN;
    }
    pub mod ai_response_transformer {
        pub use tidegate_ai::ai_response_transformer::PLUGIN;
    }
    pub mod llm {
        pub use tidegate_ai::llm::{
            AUTH, LLM_FORMAT, LOGGING, MAX_REQUEST_BODY_SIZE, MODEL, RECORD, ROUTE_TYPE, RULES, TRANSFORMER_RULES,
        };
    }
}
pub mod auth {
    pub mod authentication {
        pub use tidegate_auth::authentication::{
            AUTHORIZATION_HEADERS, challenge, continue_as_anonymous, json_response, run, set_consumer, set_identity,
            unauthorized,
        };
    }
    pub mod basic_auth {
        pub use tidegate_auth::basic_auth::PLUGIN;
    }
    pub mod hmac_auth {
        pub use tidegate_auth::hmac_auth::PLUGIN;
    }
    pub mod jwt {
        pub use tidegate_auth::jwt::PLUGIN;
    }
    pub mod key_auth {
        pub use tidegate_auth::key_auth::{PLUGIN, consumer_with_key};
    }
    pub mod ldap_auth {
        pub use tidegate_auth::ldap_auth::PLUGIN;
    }
    pub mod login {
        pub use tidegate_auth::login::Login;
    }
    pub mod mtls_auth {
        pub use tidegate_auth::mtls_auth::{MtlsState, PLUGIN};
    }
    pub mod oauth2 {
        pub use tidegate_auth::oauth2::{AUTHORIZATION_CODES, PLUGIN, TOKENS};
    }
    pub mod openid_connect {
        pub use tidegate_auth::openid_connect::PLUGIN;

        pub mod community {
            pub use tidegate_auth::openid_connect::community::PLUGIN;
        }
    }
    pub mod session {
        pub use tidegate_auth::session::{PLUGIN, SESSIONS};
    }
}
pub mod decode {
    pub mod body {
        pub use tidegate_plugin_kit::decode::body::{BodyFields, MultipartPart};
    }
    pub mod header_config {
        pub use tidegate_plugin_kit::decode::header_config::{
            changeable_header, changeable_response_header, final_status, header_name, header_value, is_changeable,
            remove_connection_headers,
        };
    }
    pub mod lenient_base64 {
        pub use tidegate_plugin_kit::decode::lenient_base64::{STANDARD, URL_SAFE, decode};
    }
    pub mod response_text {
        pub use tidegate_plugin_kit::decode::response_text::response_text;
    }
}
pub mod fields {
    pub use crate::delivery::custom_fields::CUSTOM_FIELDS_BY_LUA;
    pub use tidegate_plugin_kit::fields::{
        HEADER_NAME, IS_PAIR, PAIR, PROPAGATION, RENAMED_HEADER, SAMPLE_RATE_RULE, TEXT, check_header_name, flag, list,
        port, severity, split_pair, timeout,
    };

    pub mod redis {
        pub use tidegate_plugin_kit::fields::redis::{RECORD, fields_with};
    }
}
pub mod lua {
    pub use tidegate_lua::{
        check_available, check_functions, check_syntax, evaluate, function, render, run, stop_worker,
    };

    pub mod call {
        pub use tidegate_lua::call::{FilteredChunk, LuaCall, LuaEnd, LuaPhase};
    }
    pub mod chunk {
        pub use tidegate_lua::chunk::LuaChunk;
    }
    pub mod context {
        pub use tidegate_lua::context::{ContextTable, LuaContext};
    }
    pub mod custom {
        pub use tidegate_lua::custom::{build, reconfigure_worker, start_worker, survey, survey_beside};

        pub mod admin_calls {
            pub use tidegate_lua::custom::admin_calls::{AdminRouteCall, AdminRouteFailure, call, find, routes};
        }
        pub mod admin_route {
            pub use tidegate_lua::custom::admin_route::AdminRoute;
        }
        pub mod configs {
            pub use tidegate_lua::custom::configs::{CustomInstances, InstanceConfig};
        }
        pub mod registry {
            pub use tidegate_lua::custom::registry::{CustomPlugin, HandlerMethod, all, named};
        }
        pub mod report {
            pub use tidegate_lua::custom::report::{PluginFinding, PluginReport};
        }
    }
    pub mod node {
        pub use tidegate_lua::node::{LuaHost, LuaNode, LuaSharedOptions, set_worker_number};

        pub mod events {
            pub use tidegate_lua::node::events::{CHANNEL_BYTES_MAX, EVENT_BYTES_MAX, LuaClusterEvent};
        }
    }
    pub mod options {
        pub use tidegate_lua::options::{LuaOptions, current, install};
    }
}
pub mod functions {
    pub use tidegate_lua::functions::{AT_LEAST_ONE_PHASE, build, check_code, phase_fields};
}
pub mod post_function {
    pub use tidegate_lua::post_function::PLUGIN;
}
pub mod pre_function {
    pub use tidegate_lua::pre_function::PLUGIN;
}
