package proxy

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// nodePrelude replaces the client's clock. Only the mock proxies advance it, after a certain number of requests.
const nodePrelude = `
const { Client } = require(process.argv[1]), assert = require("node:assert");
let now = 0, timers = [], held = [];
performance.now = () => now;
AbortSignal.timeout = (ms) => { const c = new AbortController(); setTimeout(() => c.abort(), ms); return c.signal; };
globalThis.setTimeout = (run, ms) => timers.push({ run, at: now + ms });
globalThis.clearTimeout = (id) => id && delete timers[id - 1];
const advance = (ms) => { now += ms; timers.forEach((t) => t.at <= now && t.run()); };
const serve = (path, handle) => require("node:http").createServer((_, response) => handle(response)).listen(path);
const burst = (length, call) => Promise.all(Array.from({ length }, call));
const freeze = (response) => {
  assert(held.push(response) <= 256, "a queued request went to the frozen proxy");
  if (held.length === 256) advance(40000);
};
`

// The proxy answers the first 256 queries after 30 seconds, and the next after 30 more. The last is never answered.
func TestNodeClientResponseTimeoutExcludesQueueing(t *testing.T) {
	runNode(t, `
serve("s", (response) => {
  if (held.push(response) < 256) return;
  advance(30000);
  held.length === 258 ? advance(30000) : held.forEach((r) => r.end());
});
const client = new Client(["s"], 35000);
await burst(257, () => client.query("get"));
await assert.rejects(client.query("get"), { code: "no-response" });`)
}

func TestNodeClientQueueLeavesFrozenProxy(t *testing.T) {
	runNode(t, `
serve("frozen", freeze);
serve("working", (response) => response.end("ok"));
await burst(300, async () => assert.equal(await new Client(["frozen", "working"], 60000).submit("add"), "ok"));
assert.equal(now, 40000);`)
}

// The working proxy refuses one query of the second burst. One query then waits at the frozen proxy, which answers it
// after all the others have finished.
func TestNodeClientProbesFrozenProxyWithOneRequest(t *testing.T) {
	runNode(t, `
let served = 0, finished = 0, probes = 0, thaw;
const thawed = new Promise((resolve) => thaw = resolve);
serve("frozen", (response) => {
  if (now === 0) return freeze(response);
  assert.equal(++probes, 1);
  thawed.then(() => response.end());
});
serve("working", (response) => ++served === 257 ? response.writeHead(429).end("{}") : response.end());
const client = new Client(["frozen", "working"]);
await burst(256, () => client.query("get"));
await burst(600, () => client.query("get").then(() => ++finished === 599 && thaw()));
assert.equal(probes, 1);`)
}

func TestNodeClientDeadlineIncludesQueueing(t *testing.T) {
	runNode(t, `
serve("frozen", freeze);
const client = new Client(["frozen"], 10000);
await burst(600, (_, i) => i % 2
  ? assert.rejects(client.query("get"), { code: "no-response", executed: "no" })
  : assert.rejects(client.submit("add", "t"), { code: "no-response", executed: "unknown", ticket: "t" }));
assert.equal(now, 40000);`)
}

func runNode(t *testing.T, script string) {
	t.Helper()
	if _, err := exec.LookPath("node"); err != nil || testing.Short() {
		t.Skip("needs Node.js: make test-all runs it")
	}
	example, err := filepath.Abs("../../../../examples/node/proxy_client.js")
	check(t, err)
	script = nodePrelude + "(async () => {" + script + "process.exit(0); })();"
	node := exec.CommandContext(t.Context(), "node", "-e", script, example)
	node.Dir = t.TempDir()
	if out, err := node.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}
