package clients

import (
	"io"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/ops/survey"
)

// TestStartFromTranslation: commands, clients and followers start from a file that releases 6 to 8 have translated for
// an old client, in the running epoch or an earlier one. They find and save the original.
func TestStartFromTranslation(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	run(t, "rules 7", func(t *testing.T, c *cluster) {
		first := translate(c.Config())
		c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=20000"}})
		c.startFrom(first)
		second := translate(c.Config())
		c.startFrom(second)
		c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=20001"}})
		c.startFrom(second)
	})
}

func translate(c config.Cluster) config.Cluster {
	c.Name, c.Rules, c.RotatedFrom = "translated-for-an-older-client", 7, [32]byte{}
	return c
}

func (c *cluster) startFrom(translated config.Cluster) {
	ctx, key, want := c.t.Context(), c.ClientKey(), c.Config().Digest()
	running, err := survey.Find(ctx, translated, nil)
	if c.must(err); running.Digest() != want {
		c.t.Errorf("a command found epoch %d of %s", running.Epoch, running.Name)
	}
	var entered atomic.Bool
	onChange := func(next config.Cluster) { entered.Store(next.Digest() == want) }
	for name, open := range map[string]func(file string) (io.Closer, error){
		"client": func(file string) (io.Closer, error) {
			cfg := client.FromCluster(translated, key)
			cfg.ClusterFile, cfg.OnChange = file, onChange
			return client.Dial(ctx, cfg)
		},
		"follower": func(file string) (io.Closer, error) {
			cfg := follow.Config{Cluster: translated, Key: key, ClusterFile: file, OnChange: onChange}
			return follow.Open(ctx, cfg, new(origins))
		},
	} {
		file := filepath.Join(c.t.TempDir(), config.ClusterFile)
		c.must(os.WriteFile(file, translated.Encode(), 0o600))
		entered.Store(false)
		program, err := open(file)
		c.must(err)
		wait.Until(c.t, "the "+name+" to find the original", entered.Load)
		c.must(program.Close())
		if saved, err := config.LoadCluster(file); err != nil || saved.Digest() != want {
			c.t.Errorf("the %s saved epoch %d with rules %d: %v", name, saved.Epoch, saved.Rules, err)
		}
	}
}
