package daemon_test

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/primetest"
	"github.com/primebft/prime/transport/overlay/daemon"
)

type idleApp struct{ app.Pages }

func (*idleApp) Deliver(batch []app.Record) [][]byte { return make([][]byte, len(batch)) }

// The Byzantine r3 claims an undecided change to f = 0. The node must keep admitting the replicas of its site, and
// warn once when it can no longer confirm an epoch.
func TestNodeDoesNotFollowOneReplica(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		check := func(err error) {
			if t.Helper(); err != nil {
				t.Fatal(err)
			}
		}
		c := primetest.New(t, func(int, string) (*idleApp, error) { return new(idleApp), nil }, primetest.WithSize(1, 1))
		manager, key := c.Operator()
		change := manage.Change{Out: filepath.Join(t.TempDir(), "change.json"),
			Edits: config.Edits{Remove: []int{4, 5, 6}, Settings: []string{"f=0", "k=1"}}}
		_, err := manager.Reconfigure(t.Context(), change, key)
		check(err)
		d, err := clusterdir.ReadChange(change.Out)
		check(err)
		folder := &topology.Folder{Dir: t.TempDir(), Key: client.NewKey(), Operators: d.Change.Operators}
		check(os.WriteFile(filepath.Join(folder.Dir, config.ClusterFile), c.Config().Encode(), 0o644))
		c.Kill(3)
		chain, err := reconfig.OpenChain(c.Dir(3))
		check(err)
		check(chain.Begin(d))
		c.Restart(3)
		defer c.Kill(3)

		follow := func(limit time.Duration, warnings int) {
			var log strings.Builder
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			admitted, err := daemon.FollowAfterKnock(ctx, folder, []int{4, 5, 6}, slog.New(slog.NewTextHandler(&log, nil)))
			if check(err); len(admitted) != 3 || strings.Count(log.String(), "from an operator") != warnings {
				t.Errorf("the node admits %d of its 3 replicas, and should have warned %d times:\n%s", len(admitted),
					warnings, &log)
			}
		}
		follow(2*time.Second, 0)
		for _, id := range []int{1, 2, 4, 5, 6} {
			c.Kill(id)
		}
		follow(100*time.Second, 1)
	})
}
