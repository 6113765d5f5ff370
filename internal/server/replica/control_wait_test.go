package replica

import (
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/rpc/control"
	"github.com/primebft/prime/internal/sim/memfs"
)

// The control socket does not carry the timeout of prime submit, so its context has no deadline.
func TestCommandWaitsForALongUpdate(t *testing.T) {
	withSingleReplica(t, func(t *testing.T, _ *memfs.FS, open func(app.Func) (*Replica, error)) {
		release := make(chan struct{})
		r, err := open(func(app.Record) []byte { <-release; return nil })
		if err != nil {
			t.Fatal(err)
		}
		defer r.CloseNow()
		outcomes := make(chan error, 2)
		for range 2 {
			controlBackend{replica: r}.Submit(t.Context(), control.Update{},
				func(_ control.Result, err error) { outcomes <- err })
			<-time.After(15 * time.Second)
		}
		close(release)
		for range 2 {
			if err := <-outcomes; err != nil {
				t.Error(err)
			}
		}
	})
}
