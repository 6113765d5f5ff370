package database

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/primetest"
	"github.com/primebft/prime/test/database/kv"
)

// TestEpochs: a database resumes after a reconfiguration, and is rebuilt if its replica has lost its state.
func TestEpochs(t *testing.T) {
	onlyInFull(t)
	t.Parallel()
	elsewhere := t.TempDir() // survives LoseDisk
	c := primetest.New(t, func(id int, _ string) (app.Snapshotter, error) {
		store, err := kv.Open(filepath.Join(elsewhere, fmt.Sprint(id)))
		return app.Durable(&probe{Store: store}), err
	})
	client, sent := c.Client(), int64(0)
	check := func(when string, restores int64) {
		t.Helper()
		sent++
		_, err := client.Submit(context.Background(), fmt.Append(nil, sent, "+."))
		must(t, err)
		c.WaitConverged()
		p := app.DatabaseOf(c.App(4)).(*probe)
		if got := takeCensus(p.Store); got.Once != sent || got.Other != 0 || min(p.restores.Load(), 1) != restores {
			t.Fatalf("%s: %+v after %d updates and %d calls of Restore", when, got, sent, p.restores.Load())
		}
	}
	check("at first", 0)
	c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=20000"}})
	c.WaitConverged()
	c.Restart(4)
	check("after a restart at the start of an epoch", 0)
	restored := func() bool { return app.DatabaseOf(c.App(4)).(*probe).restores.Load() > 0 }
	c.Kill(4)
	cfg, err := prime.LoadConfig(c.Dir(4))
	must(t, err)
	must(t, prime.Forget(cfg, "rejuvenation"))
	c.Restart(4)
	c.Wait("a Restore", restored)
	check("after prime recover", 1)
	c.LoseDisk(4)
	c.Restart(4)
	c.Wait("a Restore", restored)
	check("after the loss of the data directory", 1)
}
