// An OpenID provider for tests, at which users sign in with only their name.
//
// Usage: node test/provider.mjs [PORT [EXTERNAL_URL]]
import { generateKeyPairSync, randomUUID, sign } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { json, text } from "node:stream/consumers";
import Provider from "oidc-provider";

export const CLIENT_SECRET = "secret-for-tests";
const GROUPS = { "shop-reader": ["shop-team"], "billing-reader": ["billing-team"], operator: ["platform"] };
const KEY_ID = "test";
const HOUR_S = 3600;

/** Starts the provider, with the clients `tributary` and `grafana`. `externalUrl` is that of the web UI. */
export async function startProvider(externalUrl, wantedPort = 0) {
  const server = createServer();
  const listen = (port) => once(server.listen(port, "127.0.0.1"), "listening");
  await listen(wantedPort);
  const { port } = server.address();
  const issuer = `http://127.0.0.1:${port}`;
  const groups = new Map(Object.entries(GROUPS));
  const claimsOf = (sub) => ({ sub, email: `${sub}@example.com`, email_verified: true, groups: groups.get(sub) ?? [] });
  const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  const provider = new Provider(issuer, configuration(externalUrl, privateKey, claimsOf));

  /** Signs a token for the user `sub`. The given claims replace the usual ones. */
  function mintToken(claims) {
    const iat = Math.floor(Date.now() / 1000);
    const payload = { iss: issuer, iat, exp: iat + HOUR_S, ...claimsOf(claims.sub), ...claims };
    const encode = (part) => Buffer.from(JSON.stringify(part)).toString("base64url");
    const signed = `${encode({ alg: "RS256", kid: KEY_ID })}.${encode(payload)}`;
    return `${signed}.${sign("sha256", Buffer.from(signed), privateKey).toString("base64url")}`;
  }

  provider.use(async (context, next) => {
    const { path, req } = context;
    if (path.startsWith("/interaction/")) await askForUser(provider, context);
    else if (path === "/favicon.ico") context.status = 204;
    else if (path === "/test/signing-key") context.body = privateKey.export({ type: "pkcs8", format: "pem" });
    else if (path === "/test/token") context.body = mintToken(await json(req));
    else if (path === "/test/groups") {
      for (const [user, own] of Object.entries(await json(req))) groups.set(user, own);
      context.body = Object.fromEntries(groups);
    } else await next();
  });

  server.on("request", provider.callback());

  function stop() {
    server.close();
    server.closeAllConnections();
  }
  return { issuer, groups, mintToken, stop, restart: () => listen(port) };
}

function configuration(externalUrl, privateKey, claimsOf) {
  const client = (id, redirectUri) => ({
    client_id: id,
    client_secret: CLIENT_SECRET,
    redirect_uris: [redirectUri],
    grant_types: ["authorization_code", "refresh_token", "urn:ietf:params:oauth:grant-type:device_code"],
  });
  const expiring = ["AccessToken", "DeviceCode", "Grant", "IdToken", "Interaction", "RefreshToken", "Session"];
  return {
    clients: [
      client("tributary", new URL("auth/callback", externalUrl).href),
      client("grafana", "http://localhost:3000/login/generic_oauth"),
    ],
    jwks: { keys: [{ ...privateKey.export({ format: "jwk" }), kid: KEY_ID }] },
    cookies: { keys: [randomUUID()] },
    claims: { email: ["email", "email_verified"], profile: ["groups"] },
    conformIdTokenClaims: false,
    findAccount: (_, accountId) => ({ accountId, claims: () => claimsOf(accountId) }),
    loadExistingGrant: grantWithoutConsent,
    pkce: { required: () => true },
    issueRefreshToken: () => true,
    rotateRefreshToken: true,
    ttl: Object.fromEntries(expiring.map((kind) => [kind, HOUR_S])),
    // The built-in pages load fonts from the internet.
    renderError: (context, error) => void (context.body = error),
    features: {
      devInteractions: { enabled: false },
      deviceFlow: {
        enabled: true,
        userCodeInputSource: (context, form) => show(context, `${form}<button form="op.deviceInputForm">Next</button>`),
        userCodeConfirmSource: (context, form) =>
          show(context, `${form}<button form="op.deviceConfirmForm">Confirm</button>`),
        successSource: (context) => show(context, "The device is signed in."),
      },
    },
  };
}

async function grantWithoutConsent({ oidc: { provider, client, session, params } }) {
  const existing = await provider.Grant.find(session.grantIdFor(client.clientId));
  const grant = existing ?? new provider.Grant({ clientId: client.clientId, accountId: session.accountId });
  grant.addOIDCScope(params.scope);
  await grant.save();
  return grant;
}

async function askForUser(provider, context) {
  if (context.method === "GET") {
    return show(context, `<form method="post"><label>User <input name="user"></label><button>Continue</button></form>`);
  }
  const accountId = new URLSearchParams(await text(context.req)).get("user");
  context.redirect(await provider.interactionResult(context.req, context.res, { login: { accountId }, consent: {} }));
}

function show(context, html) {
  context.body = `<!doctype html><title>Test provider</title>${html}`;
}

if (process.argv[1] === import.meta.filename) {
  const [port = 9400, externalUrl = "http://localhost:9090"] = process.argv.slice(2);
  const { issuer } = await startProvider(externalUrl, Number(port));
  console.log(`The provider is ready at ${issuer}.
Clients: tributary and grafana, both with the secret ${CLIENT_SECRET}
Users and their groups: ${JSON.stringify(GROUPS)}

  curl ${issuer}/test/groups -d '{"shop-reader": []}'
  curl ${issuer}/test/token -d '{"sub": "shop-reader", "aud": "grafana"}'
  curl ${issuer}/test/signing-key`);
}
