// An OpenID Connect provider on loopback, with a new key at each start. Every login succeeds as the user `ann`.
// Arguments: the module of oidc-provider, the port, and the addresses to which browsers may return.
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { createServer } from "node:http";
import { argv, stdout } from "node:process";

const [library, port, ...addresses] = argv.slice(2);
const { default: Provider } = await import(library);
const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });

/** The groups in the ID tokens of the client `staff`. */
const groups = Array.from({ length: 200 }, () => randomUUID());

/** Returns a page that submits its form at once. */
const submitting = (form) => `<!doctype html>${form}<script>document.forms[0].submit()</script>`;

const client = (id, method) => ({
  client_id: id,
  client_secret: `${id}+secret/1 %41`,
  token_endpoint_auth_method: method,
  grant_types: ["authorization_code", "refresh_token", "client_credentials"],
  redirect_uris: addresses,
  post_logout_redirect_uris: addresses,
});

const provider = new Provider(`http://127.0.0.1:${port}`, {
  clients: [...["web", "job", "staff"].map((id) => client(id, "client_secret_basic")), client("old", "client_secret_post")],
  jwks: { keys: [{ ...privateKey.export({ format: "jwk" }), kid: randomUUID() }] },
  cookies: { keys: [randomUUID()] },
  scopes: ["openid", "read"],
  claims: { openid: ["sub", "groups"], email: ["email"] },
  findAccount: ({ oidc }, sub) => ({
    accountId: sub,
    claims: () => ({ sub, email: `${sub}@mail.test`, groups: oidc.client?.clientId === "staff" ? groups : undefined }),
  }),
  issueRefreshToken: () => true,
  rotateRefreshToken: true,
  ttl: { AccessToken: (_, token) => (token.scope.includes("email") ? 600 : 2) },
  renderError: (context, error) => (context.body = error),
  features: {
    devInteractions: { enabled: false },
    clientCredentials: { enabled: true },
    introspection: { enabled: true },
    revocation: { enabled: true },
    // A token for a resource is signed; all others are opaque.
    resourceIndicators: { getResourceServerInfo: (_, audience) => ({ audience, scope: "read", accessTokenFormat: "jwt" }) },
    rpInitiatedLogout: {
      logoutSource: (context, form) => (context.body = submitting(form.replace("</form>", '<input name="logout" value="yes"></form>'))),
    },
  },
});

provider.on("grant.success", (context) => stdout.write(`granted ${context.oidc.params.grant_type}\n`));
provider.on("grant.revoked", () => stdout.write("revoked\n"));

/** Shows a form, as a real login does, so that the return to the gateway comes from another site. */
async function interact(request, response) {
  if (request.method === "GET") {
    response.writeHead(200, { "content-type": "text/html" }).end(submitting('<form method="post"></form>'));
    return;
  }
  const { params } = await provider.interactionDetails(request, response);
  const grant = new provider.Grant({ accountId: "ann", clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  await provider.interactionFinished(request, response, { login: { accountId: "ann" }, consent: { grantId: await grant.save() } });
}

const others = provider.callback();
createServer((request, response) => {
  stdout.write(`${request.method} ${request.url.split("?")[0]}\n`);
  (request.url.startsWith("/interaction/") ? interact : others)(request, response);
}).listen(Number(port), "127.0.0.1");
