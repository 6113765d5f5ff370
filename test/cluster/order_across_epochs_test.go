package cluster

import (
	"bytes"
	"context"
	"log/slog"
	"runtime"
	"strconv"
	"sync"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

// pausingApp has no state. It calls a function when a snapshot is taken, which here is at the end of an epoch.
type pausingApp struct {
	stateless
	snapshot func()
}

func (a pausingApp) Snapshot() (app.Snapshot, error) {
	a.snapshot()
	return app.Bytes([]byte("none")), nil
}

// epochEntries has a token for each replica that logs that it enters an epoch.
type epochEntries chan struct{}

func (e epochEntries) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("entering the next epoch")) {
		e <- struct{}{}
	}
	return len(line), nil
}

// SubmitAsync promises that the updates of one goroutine are introduced in the order of the calls. One goroutine
// submits 600 updates while an epoch ends, and 400 while the next one begins. The cluster has one replica so
// that its log line is unambiguous.
//
//make:test-long
//make:test-virtual replica
func TestOwnUpdatesKeepTheirOrderAcrossEpochs(t *testing.T) {
	skipIfShort(t)
	for _, auth := range []config.Auth{config.AuthReplica, config.AuthClient} {
		vtime.Run(t, string(auth), func(t *testing.T) {
			ending, entering := make(chan chan struct{}), make(epochEntries, 100)
			a := pausingApp{stateless{echo}, func() {
				submitted := make(chan struct{})
				select {
				case ending <- submitted:
					<-submitted
				default:
				}
			}}
			c := primetest.New(t, func(int, string) (pausingApp, error) { return a, nil }, primetest.WithSize(0, 0),
				primetest.WithReplicasSubmit(), primetest.WithConfig(func(c *config.Cluster, _ *config.Node) { c.Auth = auth }),
				primetest.WithReplicaOptions(prime.WithLogger(slog.New(slog.NewTextHandler(entering, nil)))))
			for change := 1; change <= 10; change++ {
				var all sync.WaitGroup
				var at [1000]app.Position
				r := c.Replica(1)
				all.Add(len(at))
				go func() {
					submitted := <-ending
					for i := range at {
						if i == 600 {
							close(submitted)
							<-entering
						}
						if i > 600 {
							runtime.Gosched()
						}
						r.SubmitAsync(context.Background(), []byte(strconv.Itoa(i)), func(res prime.Result, err error) {
							if err != nil {
								t.Error(err)
							}
							at[i] = app.Position{Ordinal: res.Ordinal, Index: res.Index}
							all.Done()
						})
					}
				}()
				c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=" + strconv.Itoa(60000+change)}})
				all.Wait()
				for i := 1; i < len(at); i++ {
					if at[i].Less(at[i-1]) {
						t.Fatalf("change %d: update %d was executed at %v, before update %d at %v",
							change, i, at[i], i-1, at[i-1])
					}
				}
			}
		})
	}
}
