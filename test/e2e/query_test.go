package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
)

const (
	balanceQuery  = `{"of": "alice"}`
	depositUpdate = `{"to": "alice", "amount": 1}`
)

// receiptScripts print the receipt that a method of the example client returns. Their arguments are the example's
// directory, the socket, query or submit, and the payload.
var receiptScripts = map[string][]string{
	"python": {"-B", "-c", `
import sys
sys.path.insert(0, sys.argv[1])
from proxy_client import Client
call = getattr(Client([sys.argv[2]]), sys.argv[3] + "_receipt")
sys.stdout.buffer.write(call(sys.argv[4].encode(), with_payload=True))`},
	"node": {"-e", `
const [, dir, socket, verb, payload] = process.argv, { Client } = require(dir + "/proxy_client.js");
new Client([socket])[verb + "Receipt"](payload, { withPayload: true }).then((r) => process.stdout.write(r));`},
}

// TestQueries uses prime query and the example clients, while r1 falsifies every answer.
func TestQueries(t *testing.T) {
	for _, l := range []language{
		{"python3", "python", ".py", "str(self.balances.get(name, 0)).encode()", `b"-1"`},
		{"node", "node", ".js", "Buffer.from(String(this.balances.get(of) ?? 0))", `Buffer.from("-1")`},
	} {
		t.Run(l.name, func(t *testing.T) {
			if _, err := exec.LookPath(l.interpreter); err != nil {
				t.Skip(err)
			}
			t.Parallel()
			s := newProxyService(t, l, "--receipts")
			s.followBalance()
			s.proveBalance()
		})
	}
}

// followBalance makes three deposits. The second follows an update of another account, and the third a restart of the
// feed's proxy.
func (s *proxyService) followBalance() {
	feed := s.script(s.example("proxy_client"), "watch", s.sockets[0])
	fmt.Fprintln(feed.Stdin, balanceQuery)
	feed.WaitLine("0")
	must(s.t, "submit", "--dir", s.Dir, depositUpdate)
	feed.WaitLine("1")
	must(s.t, "submit", "--dir", s.Dir, `{"to": "bob", "amount": 1}`)
	must(s.t, "submit", "--dir", s.Dir, depositUpdate)
	feed.WaitLine("2")
	if s.proxies[0].Signal(syscall.SIGTERM); s.proxies[0].WaitExit() != 0 {
		s.t.Error("the proxy did not stop cleanly")
	}
	s.startProxy(0)
	var answer struct {
		Ordinal uint64
		Result  []byte
	}
	query := func(after uint64) {
		out := must(s.t, "query", "--dir", s.Dir, "--json", "--after", fmt.Sprint(after), balanceQuery)
		if err := json.Unmarshal([]byte(out), &answer); err != nil || answer.Ordinal <= after {
			s.t.Fatalf("after ordinal %d: %s: %v", after, out, err)
		}
	}
	if query(0); string(answer.Result) != "2" {
		s.t.Errorf("prime query has the balance %q, want 2", answer.Result)
	}
	spawn(s.t, "prime", "submit", "--dir", s.Dir, depositUpdate)
	for string(answer.Result) == "2" {
		query(answer.Ordinal)
	}
	feed.WaitLine("3")
	if !slices.Equal(feed.Lines(), []string{"0", "1", "2", "3"}) || string(answer.Result) != "3" {
		s.t.Errorf("the feed has %q, and prime query %q", feed.Lines(), answer.Result)
	}
}

// proveBalance gets receipts in each way. An update must not be executed for the receipt of a query.
func (s *proxyService) proveBalance() {
	file := filepath.Join(s.t.TempDir(), "receipt.json")
	query := []string{"query", "--dir", s.Dir, "--receipt", file, "--with-payload"}
	refuse(s.t, 1, append(query, depositUpdate), "does not accept the payload as a query")
	if out := must(s.t, append(query, balanceQuery)...); out != "3\n" {
		s.t.Errorf("prime query --receipt prints %q, want 3", out)
	}
	s.verifyReceipt(file, balanceQuery, "3")
	refuse(s.t, 2, append(query, balanceQuery), "already exists")
	examples, err := filepath.Abs(filepath.Dir(s.example("proxy_client")))
	if err != nil {
		s.t.Fatal(err)
	}
	for _, call := range [][3]string{{"query", balanceQuery, "3"}, {"submit", depositUpdate, "4"}} {
		args := slices.Concat(receiptScripts[s.name], []string{examples, s.sockets[1], call[0], call[1]})
		text := proctest.Run(s.t, exec.Command(s.interpreter, args...)).Must()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			s.t.Fatal(err)
		}
		s.verifyReceipt(file, call[1], call[2])
	}
}

// verifyReceipt requires that the file alone proves a payload and its result.
func (s *proxyService) verifyReceipt(file, payload, result string) {
	s.t.Helper()
	var verdict struct {
		Signed struct{ Payload, Result []byte }
	}
	out := must(s.t, "verify", "--dir", s.Dir, "--json", file)
	err := json.Unmarshal([]byte(out), &verdict)
	if err != nil || string(verdict.Signed.Payload) != payload || string(verdict.Signed.Result) != result {
		s.t.Errorf("prime verify prints %s (%v), want the result %s of %s", out, err, result, payload)
	}
}
