package primetest_test

import (
	"bytes"
	"fmt"
	"io"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

// watchedMap starts a reader just before each Restore.
type watchedMap struct {
	*app.Map
	t        *testing.T
	restores atomic.Int32
}

func (m *watchedMap) Restore(from io.Reader) (err error) {
	var restoring sync.WaitGroup
	snapshot, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	m.Read(func(state map[string]string) {
		before := len(state)
		restoring.Go(func() { err = m.Map.Restore(bytes.NewReader(snapshot)) })
		for range 1000 { // virtual time cannot pass while Restore waits for a mutex
			runtime.Gosched()
		}
		if len(state) != before {
			m.t.Errorf("the map went from %d to %d keys during a read", before, len(state))
		}
	})
	restoring.Wait()
	m.restores.Add(1)
	return err
}

func TestMapIsStableUnderTheReadersLock(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	vtime.Test(t, testMapIsStable)
}

func testMapIsStable(t *testing.T) {
	const keys = 120
	c := primetest.New(t, func(int, string) (*watchedMap, error) {
		return &watchedMap{t: t, Map: app.NewMap(func(state map[string]string, r app.Record) []byte {
			state[string(r.Payload)] = "set"
			return nil
		}, func(state map[string]string, payload []byte) ([]byte, bool) {
			key, ok := strings.CutPrefix(string(payload), "get ")
			return []byte(state[key]), ok
		})}, nil
	}, primetest.WithConfig(func(c *config.Cluster, _ *config.Node) {
		c.Limits.OrdinalWindow, c.Limits.CheckpointOrdinals, c.Limits.History = 16, 24, 64
	}))
	c.Wait("r4 is ready", func() bool { return c.Replica(4).Status().Health.Condition == prime.HealthOK })
	conn := c.Client()
	c.Isolate(4)
	for n := range keys {
		if _, err := conn.Submit(t.Context(), fmt.Append(nil, n), client.Via(1)); err != nil {
			t.Fatal(err)
		}
	}
	c.Heal()
	c.Wait("r4 restores a checkpoint", func() bool { return c.App(4).restores.Load() > 0 })
	if r, err := conn.Submit(t.Context(), []byte("get 7")); err != nil || string(r.Value) != "set" {
		t.Errorf("a read as an update: %q, %v", r.Value, err)
	}
	if a, err := c.Replica(4).Query(t.Context(), []byte("get 7")); err != nil || string(a.Value) != "set" {
		t.Errorf("a query: %q, %v", a.Value, err)
	}
	c.App(4).Read(func(state map[string]string) {
		if len(state) != keys {
			t.Errorf("%d keys, want %d", len(state), keys)
		}
	})
}
