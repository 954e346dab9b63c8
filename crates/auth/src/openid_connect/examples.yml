# An example of each plugin in this folder, for the reference. tests/node/plugins/reference/examples.rs explains the format.

oidc:
  purpose: >-
    Sends browser users of the service `portal` to your identity provider to log in. Use this plugin if you already
    have a config for kong-oidc; otherwise, use [`openid-connect`](#openid-connect).
  file: |
    services:
      - name: portal
        url: http://portal.internal:8080
        routes:
          - name: portal
            paths: [/portal]
        plugins:
          - name: oidc
            config:
              discovery: https://id.example.com/.well-known/openid-configuration
              client_id: portal
              client_secret: "{vault://env/portal-client-secret}"
              redirect_uri: https://app.example.com/portal/callback
              logout_path: /portal/logout
              ssl_verify: "yes"
  notes: >-
    Register the `redirect_uri` at your provider.
  guides:
    OpenID Connect: docs/access/openid-connect.md

openid-connect:
  purpose: >-
    Requires an access token from your identity provider for the service `accounts`. The gateway fetches the
    provider's public keys, and checks the signature, issuer, expiry and audience of each token.
  file: |
    services:
      - name: accounts
        url: http://accounts.internal:8080
        routes:
          - name: accounts
            paths: [/accounts]
        plugins:
          - name: openid-connect
            config:
              issuer: https://id.example.com
              auth_methods: [bearer]
              audience_required: [accounts]
  notes: >-
    Set `issuer` to the value of `iss` in your provider's tokens. The client sends `Authorization: Bearer TOKEN`. Keep
    `audience_required`, because without it a token that the provider has issued for any other application passes.
  guides:
    Verify JWTs: docs/recipes/verify-jwts.md
    OpenID Connect: docs/access/openid-connect.md
