package reconfig_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// ofLaterVersion returns a cluster.toml with later rules, values and settings.
func ofLaterVersion(c config.Cluster) string {
	c.Rules, c.Proof = config.NewestRules+1, "lattice"
	return "colour = 1\n" + strings.NewReplacer("[limits]\n", "[later]\na = [1]\n[limits]\nburst = 2\n",
		"[[replica]]\n", "[[replica]]\nsite = 'x'\n").Replace(string(c.Encode()))
}

func TestLaterSettingsAreToleratedAndSaved(t *testing.T) {
	file := filepath.Join(t.TempDir(), "client.toml")
	for epoch := uint32(2); epoch <= 3; epoch++ {
		text := ofLaterVersion(inEpoch(t, epoch))
		c, err := reconfig.ParseTolerant(file, []byte(text))
		if err != nil || c.Unsupported == nil {
			t.Fatal(err, c.Unsupported)
		}
		c.KeepCurrent(file, nil, slog.Default())
		if saved, _ := os.ReadFile(file); string(saved) != text {
			t.Errorf("epoch %d was saved as:\n%s", epoch, saved)
		}
	}
	if _, err := config.LoadCluster(file); err == nil {
		t.Error("a replica accepts later settings")
	}
	for _, needed := range []string{"id", "epoch", "f", "k", "auth", "clients", "update_bytes", "public_key"} {
		text := regexp.MustCompile("(?m)^"+needed+" = .*").ReplaceAllString(ofLaterVersion(inEpoch(t, 2)), needed+" = '?'")
		if _, err := reconfig.ParseTolerant(file, []byte(text)); err == nil || !strings.Contains(err.Error(), needed+":") {
			t.Errorf("an invalid %s: %v", needed, err)
		}
	}
}

func FuzzParseTolerant(f *testing.F) {
	f.Add(ofLaterVersion(inEpoch(f, 2)))
	f.Fuzz(func(t *testing.T, text string) {
		c, err := reconfig.ParseTolerant("file", []byte(text))
		if g, invalid := c.Cluster.Group(); err == nil && (invalid != nil || g.N() != len(c.Cluster.Replicas)) {
			t.Errorf("accepted %d replicas with f = %d", len(c.Cluster.Replicas), c.Cluster.F)
		}
	})
}
