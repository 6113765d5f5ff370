package lab

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/internal/commandline/commandtest"
	"github.com/primebft/prime/internal/lab/bench"
	"github.com/primebft/prime/internal/lab/scenario"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sys/textfile/textfiletest"
)

// prime has the command that is tested.
var prime commandtest.Program[struct {
	Lab Command `cmd:""`
}]

// TestWayBack: the most expensive way that was used counts, and only since the replica was taken away.
func TestWayBack(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		ordinals, ordinalsNow, jumps, jumpsNow uint64
		want                                   scenario.Way
	}{{0, 0, 0, 0, scenario.ByCertificates}, {7, 7, 2, 2, scenario.ByCertificates}, {7, 8, 2, 2, scenario.BySegments}, {7, 8, 2, 3, scenario.ByJump}} {
		var before, now bench.Status
		before.CatchUp.Ordinals, now.CatchUp.Ordinals = c.ordinals, c.ordinalsNow
		before.Checkpoints.Jumps, now.Checkpoints.Jumps = c.jumps, c.jumpsNow
		if got := wayOf(&before, &now); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

// TestLabUsage: wrong flags and scripts are told, with the remedy, before anything is started.
func TestLabUsage(t *testing.T) {
	t.Parallel()
	script := filepath.Join(t.TempDir(), "s.txt")
	if err := os.WriteFile(script, []byte("at 1s heal\n\nat 2s attack r1 shout\nat 3s kill r9\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ args, says []string }{
		{[]string{"--script", script}, []string{"s.txt:3: ", "silent-change", "s.txt:4: ", "r1 to r4"}},
		{[]string{"--script", "/nowhere"}, []string{"--script", "/nowhere"}},
		{[]string{"--event", "at 25s heal"}, []string{"--event", "--duration"}},
		{[]string{"--event", "at 1s attack r1 delay share=x"}, []string{"share=1200"}},
		{[]string{"--replicas", "2"}, []string{"--replicas"}}, {[]string{"--plot", "x.pdf"}, []string{"--plot", "svg or png"}},
		{[]string{"--trials", "0"}, []string{"--trials"}}, {[]string{"--trials", "2", "--dir", "x"}, []string{"--dir"}},
		{[]string{"--duration", "3h"}, []string{"--duration"}},
		{[]string{"--history", "3"}, []string{"--history", "64"}}, {[]string{"--wan", "moon"}, []string{"--wan"}},
		{[]string{"--checkpoint", "3"}, []string{"--checkpoint", "64"}}, {[]string{"--state", "1MiB"}, []string{"--state", "store"}},
	} {
		r := prime.Run(append([]string{"lab"}, c.args...)...)
		if r.Code != commandline.ExitUsage {
			t.Errorf("prime lab %v: exit %d\n%s", c.args, r.Code, r.Err)
		}
		for _, want := range c.says {
			if !strings.Contains(r.Err, want) {
				t.Errorf("prime lab %v says %q, want %q in it", c.args, r.Err, want)
			}
		}
	}
}

func TestSavedScript(t *testing.T) {
	t.Parallel()
	c := Command{Script: filepath.Join(t.TempDir(), "s.txt")}
	c.Duration = time.Minute
	sizes, err := group.New(1, 0)
	if err != nil {
		t.Fatal(err)
	}
	textfiletest.Saved(t, "script", "# a crash\nat 1s kill \"r2\"\nat 3s heal\n", func(data []byte) (any, error) {
		if err := os.WriteFile(c.Script, data, 0o600); err != nil {
			t.Fatal(err)
		}
		return c.events(sizes)
	})
}
