package proxy

import (
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"
)

// The programs follow a feed whose cursor is the last answer that was not empty.
const (
	pythonFeed = `
import sys
sys.path.insert(0, sys.argv[1])
from proxy_client import Client, PrimeError
cursor = b"0"
try:
    for answer in Client(["s"]).watch(lambda: cursor):
        print(answer.epoch, answer.ordinal, "[" + answer.value.decode() + "]")
        cursor = answer.value or cursor
except PrimeError as error:
    print(error.code)`
	nodeFeed = `
const { Client } = require(process.argv[1] + "/proxy_client.js");
let cursor = "0";
try {
  for await (const answer of new Client(["s"]).watch(() => cursor)) {
    console.log("%d %d [%s]", answer.epoch, answer.ordinal, String(answer.value));
    if (answer.value.length > 0) cursor = answer.value;
  }
} catch (error) {
  console.log(error.code);
}`
)

// feedExchanges has every request that the programs may send, in order, and the responses of a mock proxy.
var feedExchanges = []struct {
	request string
	ordinal int
	answer  string
	err     error
}{
	{request: " 0", ordinal: 7, answer: "1"},
	{request: " 1", ordinal: 7, answer: "2"}, // the next page needs no later ordinal
	{request: " 2", ordinal: 7},
	{request: "after=7 2", ordinal: 7}, // idle
	{request: "after=7 2", ordinal: 9}, // another update
	{request: "after=9 2", err: errStopping},
	{request: "after=9 2", ordinal: 3}, // a reset
	{request: "after=3 2", ordinal: 4, answer: "3"},
	{request: " 3", err: errReceiptsOff},
}

func TestExampleClientsFollowFeed(t *testing.T) {
	for language, command := range map[string][]string{
		"python": {"python3", "-B", "-c", pythonFeed},
		"node":   {"node", "-e", "(async () => {" + nodeFeed + "})()"},
	} {
		t.Run(language, func(t *testing.T) {
			if _, err := exec.LookPath(command[0]); err != nil || testing.Short() {
				t.Skip("needs " + command[0] + ": make test-all runs it")
			}
			dir := t.TempDir()
			l, _, err := Endpoint{Socket: filepath.Join(dir, "s")}.Open()
			check(t, err)
			server := &http.Server{Handler: mockFeed(t)}
			go func() { _ = server.Serve(l) }()
			defer server.Close()
			examples, err := filepath.Abs("../../../../examples/" + language)
			check(t, err)
			cmd := exec.CommandContext(t.Context(), command[0], append(command[1:], examples)...)
			cmd.Dir = dir
			const want = "5 7 [1]\n5 7 [2]\n5 7 []\n5 4 [3]\nunsupported\n"
			if out, err := cmd.CombinedOutput(); err != nil || string(out) != want {
				t.Errorf("%v: the output is\n%s\nwant\n%s", err, out, want)
			}
		})
	}
}

func mockFeed(t *testing.T) http.HandlerFunc {
	var count atomic.Int32
	return func(w http.ResponseWriter, r *http.Request) {
		step := feedExchanges[min(int(count.Add(1)), len(feedExchanges))-1]
		payload, _ := io.ReadAll(r.Body)
		if got := r.URL.RawQuery + " " + string(payload); got != step.request {
			t.Errorf("request %d is %q, want %q", count.Load(), got, step.request)
		}
		if step.err != nil {
			kind := kindOf(step.err)
			respond(w, kind.status, typeJSON, fmt.Appendf(nil, `{"error":%q,"executed":"no","message":""}`, kind.code))
			return
		}
		w.Header().Set("Prime-Epoch", "5")
		w.Header().Set("Prime-Ordinal", strconv.Itoa(step.ordinal))
		respond(w, http.StatusOK, typeBytes, []byte(step.answer))
	}
}

// The proxy drops the first request, so that the next ordinary one is a probe. It never answers a waiting query.
func TestNodeClientWaitsWithoutHoldingUpOtherRequests(t *testing.T) {
	runNode(t, `
let dropped = false, allWait;
const waiting = new Promise((resolve) => allWait = resolve);
serve("s", (response) => {
  if (!dropped) return dropped = response.destroy();
  if (!response.req.url.includes("after=")) return response.end("ok");
  if (held.push(response) === 301) allWait();
});
const client = new Client(["s"], 0), stop = new AbortController();
require("node:events").setMaxListeners(0, stop.signal);
performance.now = () => now++;
await assert.rejects(client.query("get"), { code: "no-response" });
const waits = burst(301, () => client.read("get", { after: 1, signal: stop.signal }));
await Promise.race([waiting, waits]);
assert.equal(await client.query("get"), "ok");
stop.abort();
await assert.rejects(waits, { name: "AbortError" });`)
}
