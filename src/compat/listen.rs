//! The released names in `tidegate::listen`.

pub mod access_log {
    pub use tidegate_core::listen::access_log::{
        ADMIN_QUEUE_LINES, AccessDetails, AccessLine, AccessLog, BorrowedLine, LogFormat, LogOutput, LogTarget,
        PROXY_QUEUE_LINES, UpstreamTry,
    };

    pub mod values {
        pub use tidegate_core::listen::access_log::values::{
            ExchangeValue, LineValues, ValueNeeds, basic_user, joined_header, query_argument, request_cookie,
            response_cookie,
        };
    }
    pub mod variable {
        pub use tidegate_core::listen::access_log::variable::{
            ConstantVariable, DeclaredVariables, LineVariable, NginxVariable,
        };
    }
}
pub mod address_text {
    pub use tidegate_core::listen::address_text::write_address;
}
pub mod bind {
    pub use tidegate_core::listen::bind::{ListenAddress, bind, bind_udp};
}
pub mod certificate_verifier {
    pub use tidegate_core::listen::certificate_verifier::{
        CertificateVerifier, TrustedCertificates, is_common_name, read_bundles,
    };
}
pub mod chain {
    pub mod extensions {
        pub use tidegate_core::listen::chain::extensions::ChainPurpose;
    }
    pub mod name_constraints {
        pub use tidegate_core::listen::chain::name_constraints::IssuableNames;
    }
    pub mod path {
        pub use tidegate_core::listen::chain::path::{PathRules, UNKNOWN_ISSUER, UNREADABLE};
    }
    pub mod signatures {
        pub use tidegate_core::listen::chain::signatures::{is_signed_by, parse, verify_tls12, verify_tls13};
    }
}
pub mod directive {
    pub use tidegate_core::listen::directive::arguments;
}
pub mod log_interval {
    pub use tidegate_core::listen::log_interval::LogInterval;
}
pub mod no_verification {
    pub use tidegate_core::listen::no_verification::NoCertificateVerification;
}
pub mod resolver {
    pub use tidegate_core::listen::resolver::{HostLookup, addresses, install};
}
pub mod socket_budget {
    pub use tidegate_core::listen::socket_budget::{SOCKETS, SocketBudget, SocketPermit, SocketUse};
}
pub mod tls {
    pub use tidegate_core::listen::tls::{
        CertificateSources, Certificates, certified_key, client_verifier, load_first, problems,
    };

    pub mod by_name {
        pub use tidegate_core::listen::tls::by_name::CertificatesByName;
    }
    pub mod certificate_set {
        pub use tidegate_core::listen::tls::certificate_set::{CertificateSet, choose_for_client, sort_by_cost};
    }
    pub mod options {
        pub use tidegate_core::listen::tls::options::{ServerTlsOptions, TLS12_SUITES};
    }
    pub mod stored_certificate {
        pub use tidegate_core::listen::tls::stored_certificate::{
            ParsedCertificate, ParsedCertificates, StoredCertificate,
        };
    }
}
