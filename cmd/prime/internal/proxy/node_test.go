package proxy

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// nodeBurst sends more queries than the client has sockets, and replaces its timers. The mock proxy answers the first
// 256 after 30 seconds, and the next after 30 more. The last is never answered.
const nodeBurst = `
const { Client } = require(process.argv[1]);
let now = 0, timers = [], held = [];
AbortSignal.timeout = (ms) => { const c = new AbortController(); setTimeout(() => c.abort(), ms); return c.signal; };
globalThis.setTimeout = (run, ms) => timers.push({ run, at: now + ms });
globalThis.clearTimeout = (id) => id && delete timers[id - 1];
const advance = () => { now += 30000; timers.forEach((t) => t.at <= now && t.run()); };
require("node:http").createServer((_, response) => {
  if (held.push(response) < 256) return;
  advance();
  held.length === 258 ? advance() : held.forEach((r) => r.end());
}).listen("s", async () => {
  const client = new Client(["s"], 0);
  await Promise.all(Array.from({ length: 257 }, () => client.query("get")));
  await require("node:assert").rejects(client.query("get"), { code: "no-response" });
  process.exit(0);
});`

func TestNodeClientTimeoutExcludesQueueing(t *testing.T) {
	if _, err := exec.LookPath("node"); err != nil || testing.Short() {
		t.Skip("needs Node.js: make test-all runs it")
	}
	example, err := filepath.Abs("../../../../examples/node/proxy_client.js")
	check(t, err)
	node := exec.CommandContext(t.Context(), "node", "-e", nodeBurst, example)
	node.Dir = t.TempDir()
	if out, err := node.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}
