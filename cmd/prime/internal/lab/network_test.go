package lab

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/internal/lab/scenario"
)

func writeFile(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "x.toml")
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return file
}

// TestLabTopologyUsage: what does not fit together is told before anything is started.
func TestLabTopologyUsage(t *testing.T) {
	t.Parallel()
	good := filepath.Join("testdata", "two-sites.toml")
	text, err := os.ReadFile(good)
	if err != nil {
		t.Fatal(err)
	}
	twoSites := string(text)
	for _, c := range []struct{ args, says []string }{
		{[]string{"--map", "x.svg"}, []string{"--map", "--topology"}},
		{[]string{"--virtual"}, []string{"--virtual", "--rate"}},
		{[]string{"--topology", good, "--wan", "global"}, []string{"--wan"}},
		{[]string{"--topology", good, "--f", "1", "--k", "4"}, []string{"--topology", "4 replicas", "12"}},
		{[]string{"--topology", good, "--map", "x.pdf"}, []string{"--map", "svg or png"}},
		{[]string{"--topology", good, "--event", "at 1s attack n1 delay"}, []string{"black-hole"}},
		{[]string{"--topology", good, "--event", "at 1s kill n9"}, []string{"n9"}},
		{[]string{"--topology", good, "--virtual", "--rate", "9", "--event", "at 1s pause r1"},
			[]string{"--virtual", "pause r1"}},
		{[]string{"--topology", writeFile(t, strings.ReplaceAll(twoSites, "3", "5"))}, []string{"x.toml",
			"no site has replica 3"}},
		{[]string{"--topology", writeFile(t, "[[site]]\nname = 7")}, []string{"x.toml:2"}},
	} {
		r := prime.Run(append([]string{"lab"}, c.args...)...)
		if r.Code == commandline.ExitDone {
			t.Errorf("prime lab %v: exit %d", c.args, r.Code)
		}
		for _, want := range c.says {
			if !strings.Contains(r.Err, want) {
				t.Errorf("prime lab %v says %q, want %q in it", c.args, r.Err, want)
			}
		}
	}
}

// TestInVirtual: a script means the same in virtual time, as far as it can.
func TestInVirtual(t *testing.T) {
	t.Parallel()
	n, err := readNetwork(filepath.Join("testdata", "two-sites.toml"))
	if err != nil {
		t.Fatal(err)
	}
	rules := scenario.Rules{Replicas: 4, Duration: time.Minute, Network: n.names(),
		Settings: func(words string) error { _, err := scenario.ParseSettings(words); return err }}
	for text, absent := range map[string][]int{"kill r2,r3": {2, 3}, "restart r1": {1},
		"partition west": nil, "kill n1": nil} {
		events, err := scenario.Parse("", "at 1s "+text, false, rules)
		if err != nil {
			t.Fatal(err)
		}
		if got, do, err := inVirtual(&events[0]); err != nil || do == nil || !slices.Equal(got, absent) {
			t.Errorf("%s: %v, %v", text, got, err)
		}
	}
}
