# An example of each plugin in this folder, for the reference. tests/node/plugins/reference/examples.rs explains the format.

acl:
  purpose: >-
    Admits only consumers in the group `admins` to the service `reports`. The plugin needs to know the consumer, so
    the example also adds `key-auth`.
  file: |
    services:
      - name: reports
        url: http://reports.internal:8080
        routes:
          - name: reports
            paths: [/reports]
        plugins:
          - name: key-auth
            config:
              hide_credentials: true
          - name: acl
            config:
              allow: [admins]
    consumers:
      - username: ben
        keyauth_credentials:
          - key: "{vault://env/ben-api-key}"
        acls:
          - group: admins
  notes: >-
    A consumer with a valid key who is not in the group gets status 403.
  guides:
    Restrict a route to a group: docs/recipes/restrict-to-group.md

basic-auth:
  purpose: >-
    Asks for a user name and password before requests reach the service `wiki`, and creates a login for the consumer
    `cara`.
  file: |
    services:
      - name: wiki
        url: http://wiki.internal:8080
        routes:
          - name: wiki
            paths: [/wiki]
        plugins:
          - name: basic-auth
            config:
              hide_credentials: true
    consumers:
      - username: cara
        basicauth_credentials:
          - username: cara
            password: "{vault://env/cara-password}"
  notes: >-
    The client logs in as with `curl -u cara:PASSWORD`. A request without a valid login gets status 401.
  guides:
    Password-protect a staging site: docs/recipes/password-protect.md

hmac-auth:
  purpose: >-
    Requires each request to the service `payments` to be signed with a secret that the consumer `partner` shares with
    the gateway. The signature must cover the date, the request line and a digest of the body.
  file: |
    services:
      - name: payments
        url: http://payments.internal:8080
        routes:
          - name: payments
            paths: [/payments]
        plugins:
          - name: hmac-auth
            config:
              algorithms: [hmac-sha256]
              enforce_headers: [date, request-line, digest]
              validate_request_body: true
              hide_credentials: true
    consumers:
      - username: partner
        hmacauth_credentials:
          - username: partner
            secret: "{vault://env/partner-secret}"
  notes: >-
    The client sends `Digest: SHA-256=HASH`, where `HASH` is the SHA-256 of the body in base64, and `Authorization:
    hmac username="partner", algorithm="hmac-sha256", headers="date request-line digest", signature="SIGNATURE"`.
    `SIGNATURE` is the HMAC, in base64, of three lines joined by line feeds: `date: DATE`, the request line such as
    `POST /payments HTTP/1.1`, and `digest: SHA-256=HASH`.

jwt:
  purpose: >-
    Accepts JWTs that your own login server signs with a shared secret (HS256), and rejects expired tokens. The
    gateway finds the secret by comparing the claim `iss` of the token with the `key` of a credential.
  file: |
    services:
      - name: profiles
        url: http://profiles.internal:8080
        routes:
          - name: profiles
            paths: [/profiles]
        plugins:
          - name: jwt
            config:
              claims_to_verify: [exp]
    consumers:
      - username: web-app
        jwt_secrets:
          - key: https://login.example.com
            algorithm: HS256
            secret: "{vault://env/jwt-secret}"
  notes: >-
    The client sends `Authorization: Bearer TOKEN`. Keep `claims_to_verify`, because the plugin accepts expired tokens
    without it. For tokens from an identity provider that publishes its keys (JWKS), use
    [`openid-connect`](#openid-connect) instead.
  guides:
    Verify JWTs: docs/recipes/verify-jwts.md

key-auth:
  purpose: >-
    Requires an API key for the service `orders`, and gives the consumer `ann` a key. `hide_credentials` keeps the key
    from reaching your app.
  file: |
    services:
      - name: orders
        url: http://orders.internal:8080
        routes:
          - name: orders
            paths: [/orders]
        plugins:
          - name: key-auth
            config:
              hide_credentials: true
    consumers:
      - username: ann
        keyauth_credentials:
          - key: "{vault://env/ann-api-key}"
  notes: >-
    The client sends the key in the header `apikey`, and a request without a valid key gets status 401. If you create
    the credential through the Admin API without a `key`, the gateway generates a key and returns it.
  guides:
    Require API keys and tell your app who calls: docs/recipes/require-api-keys.md
    API keys: docs/access/api-keys.md

ldap-auth:
  purpose: >-
    Checks the user name and password of each request to the service `intranet` against an LDAP directory, over
    verified TLS.
  file: |
    services:
      - name: intranet
        url: http://intranet.internal:8080
        routes:
          - name: intranet
            paths: [/intranet]
        plugins:
          - name: ldap-auth
            config:
              ldap_host: ldap.example.com
              ldap_port: 636
              ldaps: true
              verify_ldap_host: true
              base_dn: ou=people,dc=example,dc=com
              attribute: uid
              header_type: basic
              hide_credentials: true
  notes: >-
    With `header_type: basic`, clients use ordinary HTTP Basic authentication. For the user `ann`, the gateway binds
    to the directory as `uid=ann,ou=people,dc=example,dc=com`.

mtls-auth:
  purpose: >-
    Requires a client certificate from your own certificate authority (CA) for the service `devices`. A certificate
    for the name `sensor-1.example.com` identifies the consumer `sensor-1`.
  file: |
    services:
      - name: devices
        url: http://devices.internal:8080
        routes:
          - name: devices
            paths: [/devices]
        plugins:
          - name: mtls-auth
            config:
              ca_certificates: [5b7c1f0e-3a52-4d6b-9c1e-0f2a8d4e6b71]
    consumers:
      - username: sensor-1
        mtls_auth_credentials:
          - subject_name: sensor-1.example.com
  notes: >-
    You must also store the certificate of your CA under the id in `ca_certificates`: run `curl -X PUT
    localhost:8001/ca_certificates/ID -F cert=@ca.pem`, or add an entry with `id` and `cert` to a top-level list
    `ca_certificates` in the file. Clients must connect to a TLS port of the gateway, such as 8443.
  guides:
    Client certificates: docs/access/mtls.md

oauth2:
  purpose: >-
    Lets the application `billing-job` exchange its client id and secret for an access token (the client credentials
    grant), and requires such a token for the service `invoices`.
  file: |
    services:
      - name: invoices
        url: http://invoices.internal:8080
        routes:
          - name: invoices
            paths: [/invoices]
        plugins:
          - name: oauth2
            config:
              enable_client_credentials: true
              token_expiration: 3600
              provision_key: "{vault://env/oauth2-provision-key}"
              hide_credentials: true
    consumers:
      - username: billing-job
        oauth2_credentials:
          - name: billing-job
            client_id: billing-job
            client_secret: "{vault://env/billing-job-secret}"
  notes: >-
    The application posts `grant_type=client_credentials`, `client_id` and `client_secret` to `/invoices/oauth2/token`
    over HTTPS, and then sends `Authorization: Bearer TOKEN`. The gateway stores the tokens that it issues, so this
    plugin needs a database: import the file with `tidegate config db_import` instead of serving it in DB-less mode.

session:
  purpose: >-
    Lets users of the service `dashboard` log in once with a password, and continue with a session cookie.
  file: |
    consumers:
      - username: dana
        basicauth_credentials:
          - username: dana
            password: "{vault://env/dana-password}"
      - username: guest
        plugins:
          - name: request-termination
            config:
              status_code: 401
              message: Please log in
    services:
      - name: dashboard
        url: http://dashboard.internal:8080
        routes:
          - name: dashboard
            paths: [/dashboard]
        plugins:
          - name: session
            config:
              secret: "{vault://env/session-secret}"
          - name: basic-auth
            config:
              anonymous: guest
              hide_credentials: true
  notes: >-
    `basic-auth` lets a request with a session through only if its `anonymous` is set. Requests with neither a session
    nor a password then continue as the consumer `guest`, so the example rejects that consumer with
    `request-termination`. Browsers send the cookie only over HTTPS, unless you turn `cookie_secure` off.
