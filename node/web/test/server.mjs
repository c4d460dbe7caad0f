// Runs the real program, and sends spans to it.
import { spawn } from "node:child_process";
import { randomBytes, randomInt } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout } from "node:timers/promises";

const ATTEMPTS = 5;
/** Tests wait for conditions. This only ends a wait that is in vain. */
export const TIMEOUT_MS = 60_000;

// A signal would otherwise end the tests without their handlers of `exit`, which end the servers.
process.once("SIGTERM", () => process.exit(1));

/** Starts `tributary dev` with an empty data folder. */
export const startServer = (config, ...flags) => startNode("dev", config, flags);

/** Starts a node with an empty data folder, and with further environment variables. */
export async function startNode(role, config, flags, variables = {}) {
  if (!process.env.TRIBUTARY_BIN) throw new Error("Set TRIBUTARY_BIN to the path of the program.");
  const folder = mkdtempSync(join(tmpdir(), "tributary-page-"));
  writeFileSync(join(folder, "config.yaml"), JSON.stringify(config));
  const env = { ...process.env, ...variables };
  let log;
  for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
    // All ports stay below those that the system hands out. If one is taken, the program ends.
    const offset = randomInt(5000, 19000);
    const options = ["--data", `data-${attempt}`, "--config", "config.yaml", "--port-offset", offset];
    const child = spawn(resolve(process.env.TRIBUTARY_BIN), [role, ...options, ...flags], { cwd: folder, env });
    const closed = once(child, "close");
    const kill = () => child.kill("SIGKILL");
    process.once("exit", kill);
    log = "";
    child.stderr.on("data", (text) => (log += text));
    const ready = new Promise((done) => child.stdout.on("data", (text) => /is ready/.test(text) && done(true)));
    if (!(await Promise.race([ready, closed.then(() => false)]))) continue;
    return {
      url: `http://localhost:${9090 + offset}/`,
      otlpUrl: `http://localhost:${4318 + offset}/v1/traces`,
      adminAddress: `localhost:${7444 + offset}`,
      data: join(folder, `data-${attempt}`),
      async stop() {
        kill();
        await closed;
        rmSync(folder, { force: true, recursive: true });
      },
    };
  }
  rmSync(folder, { recursive: true });
  throw new Error(`The server does not start:\n${log}`);
}

/** Sends one failed span for each time. Their resource has `attributes`, and each span has `spanAttributes`. */
export async function sendSpans(server, service, name, endsMs, attributes = {}, spanAttributes = {}) {
  const spans = endsMs.map((endMs) => ({
    traceId: randomBytes(16).toString("hex"),
    spanId: randomBytes(8).toString("hex"),
    name,
    kind: 2,
    status: { code: 2 },
    attributes: toKeyValues(spanAttributes),
    startTimeUnixNano: `${endMs - 120}000000`,
    endTimeUnixNano: `${endMs}000000`,
  }));
  const resource = { attributes: toKeyValues({ "service.name": service, ...attributes }) };
  const body = JSON.stringify({ resourceSpans: [{ resource, scopeSpans: [{ spans }] }] });
  const headers = { "Content-Type": "application/json", ...server.headers };
  const reply = await fetch(server.otlpUrl, { method: "POST", headers, body });
  if (!reply.ok) throw new Error(await reply.text());
}

function toKeyValues(attributes) {
  const toValue = (value) => (typeof value === "number" ? { intValue: value } : { stringValue: value });
  return Object.entries(attributes).map(([key, value]) => ({ key, value: toValue(value) }));
}

export async function until(description, condition) {
  const deadline = Date.now() + TIMEOUT_MS;
  while (!(await condition())) {
    if (Date.now() > deadline) throw new Error(`Waited in vain until ${description}.`);
    await setTimeout(200);
  }
}
