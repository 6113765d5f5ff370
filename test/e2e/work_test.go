package e2e

import (
	"bytes"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
)

// No package of Prime computes large tables at the start of every command.
func TestStartAllocatesLittle(t *testing.T) {
	long(t)
	cmd := command(t, "version")
	cmd.Env = append(cmd.Environ(), "GODEBUG=inittrace=1")
	out, err := cmd.CombinedOutput()
	total := 0
	for _, found := range regexp.MustCompile(`init `+proctest.Module+`.* (\d+) bytes`).FindAllSubmatch(out, -1) {
		var size int
		_, _ = fmt.Sscan(string(found[1]), &size)
		total += size
	}
	if t.Logf("%d bytes", total); err != nil || total == 0 || total > 3<<19 {
		t.Errorf("want at most 1.5 MiB; error %v:\n%s", err, out)
	}
}

// The proxy has little live data, but must not collect garbage after every few requests.
func TestProxyCollectsRarely(t *testing.T) {
	c := newCluster(t, "--f", "0")
	c.Start(1)
	socket := filepath.Join(c.Dir, "proxy.sock")
	cmd := command(t, "proxy", "--dir", c.Dir, "--socket", socket)
	cmd.Env = append(cmd.Environ(), "GODEBUG=gctrace=1", "GOGC=", "GOMEMLIMIT=off")
	proxy := proctest.Start(t, cmd)
	proxy.WaitText("ready\n")
	send, payload := httpCaller(socket), bytes.Repeat([]byte("x"), 60_000)
	for range 300 {
		if answer, err := send("POST", "/v1/queries", payload); err != nil || !bytes.Equal(answer, payload) {
			t.Fatalf("answer %.200q, error %v", answer, err)
		}
	}
	collections := strings.Count(proxy.Output(), " MB goal")
	if t.Logf("%d collections", collections); collections == 0 || collections > 10 {
		t.Error("want 1 to 10")
	}
}
