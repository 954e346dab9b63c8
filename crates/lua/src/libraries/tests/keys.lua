-- Keys, signatures and certificates.

local checks, samples = ...
local equal, refused = checks.equal, checks.refused
local pkey, x509 = require "resty.openssl.pkey", require "resty.openssl.x509"
local PSS, OAEP = pkey.PADDINGS.RSA_PKCS1_PSS_PADDING, pkey.PADDINGS.RSA_PKCS1_OAEP_PADDING

for _, name in ipairs { "rsa", "ec", "ed" } do
  local key = assert(pkey.new(samples[name]))
  for _, format in ipairs { "PEM", "DER", "JWK" } do
    local private, public = assert(pkey.new(key:tostring("private", format))), pkey.new(key:tostring("public", format))
    equal({ private:is_private(), public:is_private() }, { true, false })
    equal(public:verify(samples[name .. "_signature"], "hello"), true)
    equal(public:verify(samples[name .. "_signature"], "other"), false)
    equal(public:verify(private:sign("other"), "other"), true)
    refused("not a private key", public:sign("hello"))
  end
end

local rsa, ec, digest = pkey.new(samples.rsa), pkey.new(samples.ec), require("resty.openssl.digest").new("sha256")
digest:update("hel", "lo")
local pkcs1 = rsa:tostring("private", "DER"):sub(27)
equal(pkey.new(pkcs1):sign(digest), samples.rsa_signature)
local with_sha1 = rsa:sign("hello", "sha1")
equal(require("kong.tools.sha256").sha256_hex(with_sha1),
  "384f6630fc86e8c9775a20ccb58d96993fcd9abc55d3184dd49214d9c3585442")
equal(rsa:verify(with_sha1, "hello", "sha1"), true)
equal(rsa:verify(samples.pss_signature, "hello", "sha384", PSS), true)
equal(rsa:verify(samples.pss_signature, "hello", "sha384"), false)
equal(rsa:decrypt(samples.oaep_ciphertext, OAEP), "hello")
equal(rsa:decrypt(rsa:encrypt("hello")), "hello")
equal(rsa:get_parameters().e:to_number(), 65537)
equal(ec:to_PEM(), samples.ec_public)
equal(#ec:sign("hello", "sha256", nil, { ecdsa_use_raw = true }), 64)
equal(#pkey.new({ type = "EC", curve = "secp384r1" }):get_parameters().x:to_binary(48), 48)
refused("2048", pkey.new { bits = 512 })
refused("PEM, DER or JWK", pkey.new("nonsense"))
refused("invalid public key", pkey.new('{"kty":"EC","crv":"P-256","x":"AQ","y":"AQ"}'))

local certificate = assert(x509.new(samples.certificate))
equal(certificate:get_subject_name():find("CN").blob, "a.test")
equal(certificate:get_issuer_name():tostring(), "CN=a.test/O=Acme")
equal(certificate:get_subject_alt_name():tostring(), "DNS=a.test/IP=127.0.0.1")
equal({ certificate:get_serial_number():to_hex(), tostring(certificate:get_serial_number()) }, { "1234", "4660" })
equal(os.date("!%Y-%m-%d", certificate:get_not_after()), "2126-12-02")
equal(x509.new(certificate:tostring("DER")):to_PEM(), samples.certificate)
equal({ certificate:verify(ec), (certificate:verify(rsa)) }, { true, false })
equal(certificate:check_private_key(ec), true)
refused("certificate", x509.new(samples.ec))

local evp = require "resty.evp"
local source, signer = evp.Cert:new(samples.certificate), evp.ECSigner:new(samples.ec)
equal(source:get_fingerprint("SHA1"), "F8:2B:00:1B:6C:BE:56:46:9F:1C:ED:34:39:91:FD:62:7A:22:94:1A")
equal(evp.ECVerifier:new(source):verify("hello", signer:get_raw_sig(samples.ec_signature), "SHA256"), true)
