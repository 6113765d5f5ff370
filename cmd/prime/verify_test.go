package main

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
)

// serveForReceipts is a cluster whose folder has the key of a client.
func serveForReceipts(t *testing.T) *changeable {
	t.Helper()
	c := serveChangeable(t, group.MustNew(1, 0))
	if err := errors.Join(config.WriteKey(c.path("client.key"), gatewaytest.Key("alice"), "a client"),
		config.WriteKey(c.path("r1.key"), c.seats[0].key, "replica r1")); err != nil {
		t.Fatal(err)
	}
	return c
}

func (c *changeable) submitWithReceipt(file string, args ...string) result {
	return command(append([]string{"submit", "--dir", c.dir, "--key", c.path("client.key"), "--receipt", c.path(file)},
		args...)...)
}

// TestReceipt is the way of a receipt: written, asked for again, checked, and altered.
func TestReceipt(t *testing.T) {
	t.Parallel()
	c := serveForReceipts(t)
	r := c.submitWithReceipt("first.json", "--json", "x")
	if r.code != exitDone || r.err != "" {
		t.Fatalf("%+v", r)
	}
	said := decode[submitted](t, r.out)
	r = c.submitWithReceipt("again.json", "--number", updateNumber{seq: said.Seq}.String(), "x")
	if r.code != exitDone || r.out != "1.1\n" || c.ports.Executed() != 1 {
		t.Errorf("%+v", r)
	}
	v := decode[verified](t, must(t, "verify", "--dir", c.dir, "--json", c.path("again.json")))
	if s := v.Signed; !v.Holds || s.Seq != said.Seq || s.Client != said.Client || string(s.Result) != "ok:x" ||
		len(s.Signers) < 2 || s.Basis != "trusted" {
		t.Errorf("%+v", s)
	}
	out := must(t, "verify", "--dir", c.path(config.ClusterFile), "--changes", c.path("again.json"), c.path("first.json"))
	if !strings.Contains(out, `"ok:x"`) || !strings.Contains(out, notShownIfNamed) {
		t.Error(out)
	}
	text, err := os.ReadFile(c.path("first.json"))
	text = bytes.Replace(text, []byte(`"ordinal": 1`), []byte(`"ordinal": 2`), 1)
	if err = errors.Join(err, os.WriteFile(c.path("altered.json"), text, 0o600)); err != nil {
		t.Fatal(err)
	}
	for file, reason := range map[string]string{"altered.json": "signatures", config.ClusterFile: "format"} {
		r = command("verify", "--dir", c.dir, c.path(file))
		if r.code != exitFailed || r.out != "" || !strings.Contains(r.err, "is not valid") {
			t.Errorf("%s: %+v", file, r)
		}
		r = command("verify", "--dir", c.dir, "--json", c.path(file))
		if v := decode[verified](t, r.out); r.code != exitFailed || v.Holds || v.Reason != reason || v.Signed != nil {
			t.Errorf("%s: %+v", file, r)
		}
	}
}

// TestReceiptUsage: what cannot lead to a receipt is refused before anything is submitted.
func TestReceiptUsage(t *testing.T) {
	t.Parallel()
	c := serveForReceipts(t)
	file, keyless := c.path("receipt.json"), t.TempDir()
	if err := os.Link(c.path(config.ClusterFile), filepath.Join(keyless, config.ClusterFile)); err != nil {
		t.Fatal(err)
	}
	for says, r := range map[string]result{
		"already exists":               c.submitWithReceipt("client.key", "x"),
		"cannot be written":            c.submitWithReceipt("none/receipt.json", "x"),
		"a single update":              c.submitWithReceipt("receipt.json", "-"),
		"r1 assigned this number":      c.submitWithReceipt("receipt.json", "--number", "7@r1", "x"),
		"--add-client":                 command("submit", "--dir", keyless, "--receipt", file, "x"),
		"that client's --key":          command("submit", "--dir", keyless, "--receipt", file, "--number", "0", "x"),
		"the key of r1":                command("submit", "--dir", c.dir, "--receipt", file, "--key", c.path("r1.key"), "x"),
		"applies to a receipt":         command("submit", "--dir", c.dir, "--compact", "x"),
		"--full: applies":              command("submit", "--dir", c.dir, "--full", "x"),
		"--with-payload: applies":      command("submit", "--dir", c.dir, "--with-payload", "x"),
		"contradicts --compact":        c.submitWithReceipt("receipt.json", "--full", "--compact", "x"),
		"its own keys":                 command("verify", file),
		"no such file":                 command("verify", "--dir", c.dir, file),
		"contains no reconfigurations": command("verify", "--dir", c.dir, "--changes", c.dir, file),
	} {
		if r.code != exitUsage || r.out != "" || !strings.Contains(r.err, says) {
			t.Errorf("%s: %+v", says, r)
		}
	}
	if _, err := os.Stat(file); err == nil || c.ports.Executed() != 0 {
		t.Errorf("%v, %d executed", err, c.ports.Executed())
	}
}

// TestNoReceipt: an update whose results differ has none, and a script hears that it was executed.
func TestNoReceipt(t *testing.T) {
	t.Parallel()
	c := serveForReceipts(t)
	for i, replica := range c.ports.Replicas {
		replica.OnReply = func(r *reply.Reply) bool { r.Result = []byte{byte(i)}; return true }
	}
	r := c.submitWithReceipt("receipt.json", "--json", "--number", "0", "x")
	if u := decode[undecided](t, r.out); r.code != exitExecuted || u.Outcome != "executed" || u.Seq == 0 {
		t.Errorf("%+v", r)
	}
	again := c.submitWithReceipt("receipt.json", "--json", "--number", decode[undecided](t, r.out).Number, "x")
	if again.code != exitFailed || decode[undecided](t, again.out).Outcome != "executed" {
		t.Errorf("the resubmission: %+v", again)
	}
	if _, err := os.Stat(c.path("receipt.json")); err == nil {
		t.Error("there is a file")
	}
}

func TestCompactReceipt(t *testing.T) {
	t.Parallel()
	c := serveForReceipts(t)
	if r := c.submitWithReceipt("receipt.json", "--compact", "x"); r.code != exitDone || r.err != "" {
		t.Fatalf("%+v", r)
	}
	args := []string{"verify", "--dir", c.dir, "--json", c.path("receipt.json")}
	if s := decode[verified](t, must(t, args...)).Signed; s.Update != fmt.Sprintf("%x", sha256.Sum256([]byte("x"))) {
		t.Errorf("%+v", s)
	}
	must(t, append(args, "--payload", "x")...)
	for _, other := range []string{"y", "", "-"} {
		r := command(append(args, "--payload", other)...)
		if v := decode[verified](t, r.out); r.code != exitFailed || v.Reason != "payload" || v.Signed != nil {
			t.Errorf("%q: %+v", other, r)
		}
	}
	for name, text := range windowsForms("x\n") {
		r := command(append(args, "--payload", text)...)
		if r.code != exitFailed || !strings.Contains(r.out+r.err, "only in line ends") {
			t.Errorf("%s: %+v", name, r)
		}
	}
}

func TestVerifyExplainsItsInput(t *testing.T) {
	t.Parallel()
	c := serveForReceipts(t)
	wantResult(t, c.submitWithReceipt("receipt.json", "x"), exitDone)
	r, err := readReceipt(c.path("receipt.json"))
	if err != nil {
		t.Fatal(err)
	}
	invalid := r.Signatures[0]
	invalid.Replica = 5
	r.Signatures = append(r.Signatures, invalid)
	if err := errors.Join(os.WriteFile(c.path("altered.json"), r.Encode(), 0o600),
		os.WriteFile(c.path("monday.backup"), []byte("primebak\x01\x00\x00\x00"), 0o600)); err != nil {
		t.Fatal(err)
	}
	if out := must(t, "verify", "--dir", c.dir, c.path("receipt.json")); strings.Contains(out, "ignored") {
		t.Error(out)
	}
	wantResult(t, command("verify", "--dir", c.dir, c.path("altered.json")), exitDone, "1 of the signatures: not valid")
	wantResult(t, command("verify", "--dir", c.dir, c.path("monday.backup")), exitFailed, "prime backup check")
}

func TestReceiptWithPayload(t *testing.T) {
	t.Parallel()
	c := serveForReceipts(t)
	const payload = `{"pay":100}`
	for file, flags := range map[string][]string{"default.json": nil, "full.json": {"--full"}} {
		wantResult(t, c.submitWithReceipt(file, append(flags, "--with-payload", payload)...), exitDone)
		args := []string{"verify", "--dir", c.dir, c.path(file)}
		s := decode[verified](t, must(t, append(args, "--json")...)).Signed
		if string(s.Payload) != payload || s.Current != (currentKeys{len(s.Signers), 2, 1}) {
			t.Errorf("%s: %+v", file, s)
		}
		if out := must(t, args...); !strings.Contains(out, "payload    `"+payload+"`\n") ||
			!strings.Contains(out, fmt.Sprintf("%d of these keys as of epoch 1, 2 required\n", len(s.Signers))) {
			t.Error(out)
		}
		wantResult(t, command(append(args, "--payload", "y")...), exitFailed, "do not cover this payload")

		text, err := os.ReadFile(c.path(file))
		if err != nil || bytes.Contains(text, []byte(`"configuration"`)) != (flags != nil) {
			t.Fatalf("%s: %v", text, err)
		}
		text = bytes.Replace(text, []byte(`"payload": "`), []byte(`"payload": "AAAA`), 1)
		if err := os.WriteFile(c.path(file), text, 0o600); err != nil {
			t.Fatal(err)
		}
		if r := command(args...); r.code != exitFailed || r.out != "" || !strings.Contains(r.err, "was modified") {
			t.Errorf("a modified payload: %+v", r)
		}
	}
}

func TestQuoteBytes(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{"x": `"x"`, `{"a":1}`: "`{\"a\":1}`", "\"`": "\"\\\"`\"",
		"\"\x1b[2J": `"\"\x1b[2J"`, "\"\u202e": `"\"\u202e"`, "\"\n": `"\"\n"`} {
		if got := quoteBytes([]byte(text)); got != want {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}
