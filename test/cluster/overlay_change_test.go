package cluster

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/transport/overlay/daemon"
)

// The third site has no replica until the cluster grows.
const threeSites = `least_weight = "1ms"
site = [
  {name = "a", hosts = ["127.0.0.1:700"], replicas = [1, 2]},
  {name = "b", hosts = ["127.0.0.1:701"], replicas = [3, 4]},
  {name = "c", hosts = ["127.0.0.3:702"], replicas = [5, 6]},
]`

// useOverlay replaces the direct links of a replica by an overlay.
func (w *walled) useOverlay(dir, file string) {
	testcluster.Edit(w.t, dir, func(_ *config.Cluster, n *config.Node) {
		n.Network.Overlay, n.Network.Direct = file, false
	})
}

// startNode runs an overlay node until the test ends.
func (w *walled) startNode(dir string) {
	done := make(chan error)
	go func() {
		done <- daemon.Run(w.t.Context(), daemon.Options{Dir: dir, Logger: slog.New(slog.DiscardHandler)})
	}()
	w.t.Cleanup(func() {
		if err := <-done; err != nil && !errors.Is(err, context.Canceled) {
			w.t.Error(err)
		}
	})
}

// Six replicas need four, and r4 is down. The new r5 runs, but the overlay network would not connect it.
//
//make:test-long
func TestNewMemberOutsideTheOverlayIsNotCounted(t *testing.T) {
	for _, name := range []string{"no overlay", "node rejects", "site without links"} {
		t.Run(name, func(t *testing.T) {
			var dir, file string
			runWalled(t, func(w *walled, p *plan) {
				dir = filepath.Join(p.Dir, "net")
				file = filepath.Join(dir, "topology.toml")
				top, keys, err := topology.ParsePlan("plan", []byte(threeSites))
				w.must(err)
				top.Sign(w.key)
				w.must(errors.Join(topology.Create(dir, top, w.who, keys), topology.Introduce(dir, top, p.Dir)))
				if name == "site without links" {
					w.reject("=127.0.0.3:702")
				}
				for _, node := range []string{"n1", "n2", "n3"} {
					w.startNode(filepath.Join(dir, node))
				}
				for _, r := range w.running.Replicas {
					w.useOverlay(p.ReplicaDir(r.ID), file)
				}
			}, func(w *walled) {
				fifth, r5 := newcomer(w.t, 5)
				_, r6 := newcomer(w.t, 6)
				change, next := w.sign(config.Edits{Settings: []string{"k=1"}, Add: []config.Replica{r5, r6}})
				testcluster.Join(w.t, fifth.dir, next, w.Node, w.who)
				remedy := w.rejected.Clear
				if name == "no overlay" {
					remedy = func() {
						w.must(fifth.CloseNow())
						w.useOverlay(fifth.dir, file)
						fifth.open(w.t)
					}
				} else {
					w.useOverlay(fifth.dir, file)
				}
				if name == "node rejects" {
					w.reject("=127.0.0.3:802")
				}
				fifth.open(w.t)
				w.must(w.all[3].CloseNow())
				w.refusedUntil(change, "the overlay network does not reach r5", remedy, 4)
			})
		})
	}
}
