//! The operations of the plugin `acme`.

use crate::answers::acme::AcmeNames;
use crate::contract::operation::{ApiOperation, PathOperations, json};
use crate::contract::shape::JsonShape::{Boolean, Integer, List, Named, Nullable, Object, Text};
use crate::contract::shape::{JsonMember, JsonShape, member, optional, shape_of};
use crate::contract::shared::MESSAGE;

pub(crate) const ACT: PathOperations = &[
    ApiOperation::kong(
        "POST",
        "order_acme_certificate",
        "Orders a certificate for a name and waits for it, or tests whether an authority could validate the name.",
        &[json(201, "The certificate is stored.", MESSAGE), json(200, "The test has passed.", MESSAGE)],
    )
    .body(Object(&[
        member("host", Text, "A name that the config of the plugin allows."),
        optional("test_http_challenge_flow", Boolean, "Only requests a challenge from port 80 of the name."),
    ])),
    ApiOperation::kong(
        "PATCH",
        "renew_acme_certificates",
        "Renews the certificates that expire within `renew_threshold_days`, or whose authority advises it.",
        &[json(202, "The renewal runs in the background.", MESSAGE)],
    ),
];

pub(crate) const CERTIFICATES: PathOperations = &[ApiOperation::kong(
    "GET",
    "list_acme_certificates",
    "Lists the certificates that the plugin `acme` has ordered.",
    &[json(200, "The certificates.", Object(&[member("data", List(&SHOWN), "")]))],
)
.query(&[optional("invalid_only", Boolean, "Selects the certificates that are not valid now.")])];

pub(crate) const CERTIFICATE: PathOperations = &[ApiOperation::kong(
    "GET",
    "get_acme_certificate",
    "Shows the certificate that the plugin `acme` has ordered for a name.",
    &[json(200, "The certificate.", Object(&[member("data", SHOWN, "")]))],
)];

pub(crate) const NAMES: PathOperations = &[ApiOperation::own(
    "GET",
    "list_acme_names",
    "Lists the names of the plugin `acme` with their expiry, next attempt and last error.",
    &[json(200, "The names.", shape_of::<AcmeNames>())],
)];

const HOST: JsonMember = member("host", Text, "The domain name.");
const NEXT_ATTEMPT: JsonMember = member(
    "next_attempt_at",
    Nullable(&Integer),
    "The time of the next order in Unix seconds; null if none is planned.",
);
const LAST_ERROR: JsonMember =
    member("last_error", Nullable(&Text), "Why the last order failed; null after a success.");

const SHOWN: JsonShape = Named(
    "AcmeCertificate",
    &Object(&[
        member("digest", Text, "The SHA-1 of the certificate."),
        HOST,
        member("issuer_cn", Text, "The common name of the issuer."),
        member("not_before", Text, "The start of the validity in UTC."),
        member("not_after", Text, "The end of the validity in UTC."),
        member("valid", Boolean, "Whether the certificate is valid now."),
        member("serial_number", Text, "The serial number."),
        member("pubkey_type", Text, "`rsaEncryption` or `id-ecPublicKey`."),
        NEXT_ATTEMPT,
        LAST_ERROR,
    ]),
);
