package e2e

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
)

// readerKey writes a new private key as openssl does, and returns the file and the public key.
func readerKey(t *testing.T) (file string, public ed25519.PublicKey) {
	t.Helper()
	public, key, _ := ed25519.GenerateKey(nil)
	der, _ := x509.MarshalPKCS8PrivateKey(key)
	file = filepath.Join(t.TempDir(), "reader.key")
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600); err != nil {
		t.Fatal(err)
	}
	return file, public
}

// TestFollow: a key reads once operators let it. prime follow prints the stream, and runs an application.
func TestFollow(t *testing.T) {
	c := newCluster(t)
	c.Start(1, 2, 3, 4)
	key, public := readerKey(t)
	first := filepath.Join(t.TempDir(), "cluster.toml")
	if text, err := os.ReadFile(filepath.Join(c.DirOf(1), "cluster.toml")); os.WriteFile(first, text, 0o600) != nil {
		t.Fatal(err)
	}
	follow := []string{"follow", "--cluster", first, "--key", key}
	refuse(t, 1, follow, "may not read", fmt.Sprintf("prime change --add-reader %x", public))
	c.Change(c.Dir, "--add-reader", fmt.Sprintf("%x", public)).Must()
	stream := spawn(t, "prime", follow...)
	proctest.WaitReady(stream)
	must(t, "submit", "--dir", c.Dir, "open breaker 7")
	stream.WaitText(" open breaker 7\n")
	if stream.Signal(syscall.SIGINT); stream.WaitExit() != 0 {
		t.Errorf("after SIGINT: %s", stream.Output())
	}
	place := c.agree(1, 1, 2, 3, 4)
	r := prime(t, nil, append(follow, "--app", "echo", "--once", "--json")...)
	var at struct {
		Ordinal uint64
		Digest  string
	}
	if err := json.Unmarshal([]byte(r.Out), &at); err != nil || r.Code != 0 || at.Ordinal < place.Ordinal ||
		at.Ordinal == place.Ordinal && at.Digest != place.StreamDigest {
		t.Errorf("%+v; the replicas are at %d, with the digest %s", r, place.Ordinal, place.StreamDigest)
	}
}

// TestFollowFailsAtGap checks that prime follow skips the records that it missed in a pause only with --skip.
func TestFollowFailsAtGap(t *testing.T) {
	c := newCluster(t, "--f", "0")
	c.Set("ordinal_window", "4")
	c.Set("checkpoint_ordinals", "4")
	c.Set("watch_bytes", `"256 KiB"`)
	c.Start(1)
	key := c.ClientKey()
	submit := func(lines string) {
		prime(t, strings.NewReader(lines), "submit", "--dir", c.DirOf(1), "--key", key, "-").Must()
	}
	follow := []string{"follow", "--cluster", filepath.Join(c.DirOf(1), "cluster.toml"), "--key", key}
	complete, skipping := spawn(t, "prime", follow...), spawn(t, "prime", append(follow, "--skip")...)
	for _, p := range []*proctest.Process{complete, skipping} {
		proctest.WaitReady(p)
		p.Signal(syscall.SIGSTOP)
	}
	// The followers may have requested the first ordinals already.
	held := []string{"watch", "--dir", c.DirOf(1), "--from", "16", "--count", "1"}
	for c.status(1).Ordinal < 24 || prime(t, nil, held...).Code == 0 {
		submit(strings.Repeat(strings.Repeat("x", 60000)+"\n", 8))
	}
	submit("last\n")
	complete.Signal(syscall.SIGCONT)
	skipping.Signal(syscall.SIGCONT)
	if code := complete.WaitExit(); code != 1 || !strings.Contains(complete.Output(), "--skip") {
		t.Errorf("exit code %d: %s", code, complete.Output())
	}
	skipping.WaitText(" last\n")
}
