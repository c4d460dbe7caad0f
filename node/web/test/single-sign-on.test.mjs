// Single sign-on against a real OpenID provider, with three cores behind a load balancer.
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { after, test } from "node:test";
import { allowErrors, assertAccessible, loaded, page } from "./browser.mjs";
import { administer, ctl, startCores, startLoadBalancer } from "./cluster.mjs";
import { CLIENT_SECRET, startProvider } from "./provider.mjs";
import { sendSpans, until } from "./server.mjs";

const balancer = await startLoadBalancer();
const provider = await startProvider(balancer.url);
const oidc = {
  issuer: provider.issuer,
  client_id: "tributary",
  client_secret: "${env:CLIENT_SECRET}",
  audiences: ["grafana"],
  max_age: "5s",
  groups: {
    "shop-team": { tenants: ["shop", "warehouse"] },
    platform: { operator: "full", tenants: ["warehouse"] },
  },
};
const config = {
  oidc,
  web_ui: { external_url: new URL(balancer.url).origin },
  listen: { require_api_keys: "always" },
  store: { shards: 2 },
  edge: { window: "1s", grace: "0s" },
};
const cores = await startCores(config, { CLIENT_SECRET });
const [first, second, third] = cores;
balancer.target = third;
after(() => Promise.all([balancer, provider, ...cores].map((server) => server.stop())));
allowErrors(/^Failed to load resource: (net::ERR_|.* status of (401|503))/);

const keys = {};
for (const [tenant, service] of Object.entries({ shop: "cart", warehouse: "stock", billing: "invoices" })) {
  await administer(first, "tenant apply -", `name: ${tenant}`);
  keys[tenant] = (await administer(first, `key create ${tenant} --tenant ${tenant} --scope read,write`)).key;
  await sendSpans({ ...first, headers: { "X-API-Key": keys[tenant] } }, service, "GET /", [Date.now() - 60_000]);
}
await until("the spans have arrived", async () => {
  const reply = await fetch(`${first.url}api/v1/services`, { headers: { "X-API-Key": keys.billing } });
  return (await reply.text()).includes("invoices");
});

const button = (name) => page.getByRole("button", { name, exact: true });
const tab = (name) => page.getByRole("navigation").getByRole("link", { name });
const serviceLink = (name, within = page) => within.locator(".services").getByRole("link", { name });
const tenantChoice = page.getByRole("combobox", { name: "Tenant" });

test("a user signs in from a deep link, and sees only the tenants of the group", async () => {
  const link = "service?name=stock&tenant=warehouse&from=now-15m";
  await signIn("shop-reader", link);
  await page.locator("table").getByText("GET /").waitFor();
  assert.equal(page.url(), balancer.url + link);
  assert.deepEqual(await tenantChoice.locator("option").allInnerTexts(), ["shop", "warehouse"]);

  await leavePage();
  await page.goto(`${balancer.url}?tenant=billing`);
  await page.getByText("You have no access to the tenant billing.").waitFor();
  await tenantChoice.selectOption("shop");
  await serviceLink("cart").waitFor();
  assert.deepEqual(await page.locator(".services tbody th").allInnerTexts(), ["cart"]);

  // The browser would log a forbidden request for the cluster status, which fails the test.
  await tab("Cluster").click();
  await page.getByText("only operators see cores").waitFor();
  assert.equal(await tab("Audit log").count(), 0);
});

test("a copied cookie reads only the user's tenants, and nothing after the user has signed out", async () => {
  await signIn("shop-reader");
  const copy = await freshSession();
  assert.equal(await queryStatus(copy), 200);
  assert.equal(await queryStatus(copy, "billing"), 403);
  assert.equal(await queryStatus({ Cookie: copy.Cookie }), 401);

  await page.route("**/auth/logout", (route) => route.abort(), { times: 1 });
  await button("Sign out").click();
  await page.getByText("Signing out has failed").waitFor();
  await button("Sign out").click();
  await button("Sign in").waitFor();
  assert.equal(await queryStatus(copy), 401);
  for (const core of cores) {
    const reply = await fetch(`${core.url}auth/refresh`, { method: "POST", headers: copy });
    assert.equal(reply.status, 401);
    assert.match(await reply.text(), /the session has ended/);
  }
});

test("a user who leaves the group loses access, and the data leaves the screen", async () => {
  provider.groups.set("former-member", ["shop-team"]);
  await signIn("former-member");
  await serviceLink("cart").waitFor();
  provider.groups.set("former-member", []);
  await sessionExpiry();
  await tab("Map").click();
  await page.getByRole("alert").getByText("former-member@example.com has no access").waitFor();
  assert.deepEqual(await page.locator("main h2").allInnerTexts(), ["Single sign-on", "API key"]);
  assert.equal(await tenantChoice.count(), 0);
  await assertAccessible();
});

test("the audit log has a change under the name of the operator who has run ctl login", async (context) => {
  const folder = mkdtempSync(join(tmpdir(), "tributary-login-"));
  context.after(() => rmSync(folder, { recursive: true }));
  const variables = { XDG_CONFIG_HOME: folder, TRIBUTARY_DATA: folder, TRIBUTARY_CA_FILE: join(first.data, "ca.pem") };
  const asUser = (command) => ctl(third, command, variables);
  const login = asUser("login");
  const [instruction] = await once(createInterface(login.child.stderr), "line");
  await forgetUser();
  await page.goto(/http\S+/.exec(instruction)[0]);
  await button("Confirm").click();
  await enterUser("operator");
  assert.match((await login).stdout, /Signed in as operator@example.com/);
  await asUser("key create dashboards --tenant shop --scope read");

  await signIn("operator", "audit?search=key.create");
  assert.equal(await tenantChoice.inputValue(), "warehouse");
  await page.getByRole("row", { name: /user:operator@example.com.*key.create shop.*dashboards.*succeeded/ }).waitFor();
  await assertAccessible();
  await page.getByLabel("Filter by tenant").fill("billing");
  await page.getByText("1–1 of 1").waitFor();
  assert.match(page.url(), /is\.tenant=billing/);

  await tab("Cluster").click();
  assert.match(await page.getAttribute("a[aria-label^='Query of']", "href"), /tenant=system/);

  await asUser("logout");
  await assert.rejects(asUser("key list"), /API key/);
  await tab("Map").click();
  await page.getByRole("region", { name: "Single sign-on" }).getByText("session has ended").waitFor();
});

test("the API accepts a token of the provider only for a listed audience", async () => {
  const bearer = (aud) => ({ Authorization: `Bearer ${provider.mintToken({ sub: "shop-reader", aud })}` });
  assert.equal(await queryStatus(bearer("grafana")), 200);
  assert.equal(await queryStatus(bearer("grafana"), "billing"), 403);
  assert.equal(await queryStatus(bearer("tributary")), 401);
  assert.equal(await queryStatus(bearer("wiki")), 401);
});

test("an API key works while the provider is down, and the session goes on afterwards", async () => {
  await signIn("shop-reader");
  provider.stop();
  try {
    await sessionExpiry();
    await page.reload();
    await page.getByRole("alert").getByText("single sign-on does not work now").waitFor();
    await page.getByPlaceholder("API key").fill(keys.billing);
    await page.getByPlaceholder("Tenant").clear();
    await button("Open").click();
    await serviceLink("invoices").waitFor();
  } finally {
    await provider.restart();
  }
  await button("Forget API key").click();
  await serviceLink("cart").waitFor();
});

test("a session goes on after its core is killed, also when two tabs need a refresh at once", async () => {
  await signIn("shop-reader");
  await loaded(".services");
  await leavePage();
  balancer.target = second;
  await third.stop();
  const tabs = [page, await page.context().newPage()];
  await sessionExpiry();
  await Promise.all(tabs.map((each) => each.goto(`${balancer.url}?tenant=warehouse`)));
  await Promise.all(tabs.map((each) => serviceLink("stock", each).waitFor()));
  // The provider would refuse this refresh if both tabs had used the same refresh token.
  assert.equal(await queryStatus(await freshSession()), 200);
});

async function signIn(user, link = "") {
  await forgetUser();
  await page.goto(balancer.url + link);
  await button("Sign in").click();
  await enterUser(user);
  await page.getByRole("banner").getByText(`${user}@example.com`).waitFor();
}

async function forgetUser() {
  await leavePage();
  await page.context().clearCookies();
}

async function enterUser(user) {
  await page.getByLabel("User").fill(user);
  await button("Continue").click();
}

/** Returns the headers with which another client would use the browser's session. */
async function copySession() {
  const cookies = await page.context().cookies(balancer.url);
  return { Cookie: cookies.map(({ name, value }) => `${name}=${value}`).join("; "), "X-Requested-With": "tributary" };
}

/** Refreshes the browser's session, so that its copy is valid for all of `max_age`. */
async function freshSession() {
  const status = await page.evaluate(() => {
    const request = { method: "POST", headers: { "X-Requested-With": "tributary" } };
    return navigator.locks.request("tributary-session", async () => (await fetch("auth/refresh", request)).status);
  });
  assert.equal(status, 204);
  return copySession();
}

function sessionExpiry() {
  return until("the session needs a refresh", async () => (await queryStatus(await copySession())) === 401);
}

async function queryStatus(credentials, tenant = "shop") {
  const headers = { ...credentials, "X-Scope-OrgID": tenant };
  const reply = await fetch(`${balancer.target.url}api/v1/query?query=1`, { headers });
  await reply.text();
  return reply.status;
}

/** Leaves the web UI while no refresh is running, whose cookie would otherwise arrive late or never. */
async function leavePage() {
  if (!page.url().startsWith(balancer.url)) return;
  await page.evaluate(
    () => new Promise((locked) => navigator.locks.request("tributary-session", () => new Promise(() => locked()))),
  );
  await page.goto("about:blank");
}
