// Runs several real cores behind a load balancer.
import { execFile } from "node:child_process";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { resolve } from "node:path";
import { pipeline } from "node:stream";
import { promisify } from "node:util";
import { TIMEOUT_MS, startNode } from "./server.mjs";

/** Starts a TCP proxy, which passes each new connection to the core in its field `target`. */
export async function startLoadBalancer() {
  const server = createServer((client) => {
    const core = connect(new URL(balancer.target.url).port, "127.0.0.1");
    pipeline(client, core, client, () => {});
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const balancer = { url: `http://localhost:${server.address().port}/`, target: undefined, stop: () => server.close() };
  return balancer;
}

/** Starts three cores, and waits until their cluster is healthy. */
export async function startCores(config, variables) {
  const first = await startNode("core", config, ["--init", "--name", "core-a", "--zone", "a"], variables);
  async function join(zone) {
    // A core that finds one of its ports taken is started again.
    const { token } = await administer(first, `core token --zone ${zone} --uses 5`);
    return startNode("core", config, ["--join", first.adminAddress], { ...variables, TRIBUTARY_TOKEN: token });
  }
  const others = await Promise.all(["b", "c"].map(join));
  await administer(first, "status --wait");
  return [first, ...others];
}

/** Runs `tributary ctl` with the operator key of the first core, and returns its output as JSON. */
export async function administer(first, command, input) {
  const running = ctl(first, `${command} --output json`, { TRIBUTARY_DATA: first.data });
  running.child.stdin.end(input);
  return JSON.parse((await running).stdout);
}

/** Runs `tributary ctl`. The promise has the process in its field `child`. */
export function ctl(core, command, variables) {
  const options = { env: { TRIBUTARY_ADDRESS: core.adminAddress, ...variables }, timeout: TIMEOUT_MS };
  return promisify(execFile)(resolve(process.env.TRIBUTARY_BIN), ["ctl", ...command.split(" ")], options);
}
