package e2e

import (
	"encoding/json"
	"errors"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/app/remote"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/rpc/control"
	"github.com/primebft/prime/internal/server/node"
)

// control connects to the control socket of a replica until the test ends.
func (c *cluster) control(id int) *control.Client {
	c.t.Helper()
	conn, err := control.Dial(c.t.Context(), c.DirOf(id))
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func fullStatus(t *testing.T, conn *control.Client) (s node.Status) {
	t.Helper()
	text, err := conn.Status(t.Context())
	if err == nil {
		err = json.Unmarshal(text, &s)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// TestFloodIsNotLogged has r4 flood acknowledgements beyond the window. The log of r2 must not grow with them.
func TestFloodIsNotLogged(t *testing.T) {
	c := newCluster(t, replicasSubmit)
	c.compromise(4, "flood:PO-ACK")
	c.Start(1, 2, 3)
	r2 := c.control(2)
	// The start, view changes and acknowledgements within the window are logged, but do not grow with the flood.
	const step, maxBytesEach = 4000, 16 // the digest alone has 32 bytes
	var dropped int64
	wait.Within(t, patience, func() error {
		least := dropped + step
		wait.Until(t, "r2 drops acknowledgements", func() bool {
			for _, d := range fullStatus(t, r2).Counters.Ignored {
				if d.Peer == 4 && d.Reason == "ack beyond the window" {
					dropped = int64(d.Count)
				}
			}
			return dropped >= least
		})
		must(t, "submit", "--dir", c.DirOf(2), "flushes the log")
		logged := fullStatus(t, r2).Storage.LogBytes
		t.Logf("r2 has dropped %d acknowledgements, and logged %d bytes", dropped, logged)
		if logged > maxBytesEach*dropped {
			return errors.New("dropped acknowledgements are logged")
		}
		return nil
	})
}

// slowApplication takes a fixed time for each record, and no CPU time.
type slowApplication struct {
	perRecord time.Duration
	stop      <-chan struct{}
	finished  atomic.Int64
}

func (a *slowApplication) Deliver(batch []app.Record) [][]byte {
	select {
	case <-time.After(time.Duration(len(batch)) * a.perRecord):
	case <-a.stop:
	}
	a.finished.Add(int64(len(batch)))
	return make([][]byte, len(batch))
}

// TestFloodingOriginIsRationed gives r4 an application that takes no time, so its admission control lets a flood pass.
// The other replicas must limit that flood to the speed of their applications, and keep serving their own clients.
func TestFloodingOriginIsRationed(t *testing.T) {
	// A ration allows a backlog of a few seconds, at 500 updates/s. A slower machine only lowers that number.
	const flood, maxBacklog, perRecord = 30_000, 6000, 2 * time.Millisecond
	c := newCluster(t, replicasSubmit)
	c.Set("kind", `"socket"`)
	var served sync.WaitGroup
	t.Cleanup(served.Wait)
	var apps []*slowApplication
	for i, d := range []time.Duration{perRecord, perRecord, perRecord, 0} {
		a := &slowApplication{perRecord: d, stop: t.Context().Done()}
		apps = append(apps, a)
		socket := filepath.Join(c.DirOf(i+1), "app.sock")
		served.Go(func() { _ = remote.Serve(t.Context(), socket, a, remote.Options{}) })
	}
	c.Start(1, 2, 3, 4)
	for id := 1; id <= 3; id++ { // each replica measures its application
		s := c.stream(id)
		s.send(64)
		s.end()
	}

	r4 := c.control(4)
	for range 1000 {
		served.Go(func() {
			for range flood / 1000 {
				if _, err := r4.Submit(t.Context(), []byte("flood")); err != nil {
					return // the test has ended, or will miss the flood
				}
			}
		})
	}
	var longest int64
	await := func(records int64) {
		wait.Until(t, "the applications execute the flood", func() bool {
			ordered := apps[3].finished.Load()
			finished := max(apps[0].finished.Load(), apps[1].finished.Load(), apps[2].finished.Load())
			if longest = max(longest, ordered-finished); longest > maxBacklog {
				t.Fatalf("the applications are %d records behind, want at most %d", longest, maxBacklog)
			}
			return finished >= records
		})
	}
	await(1500)
	light := c.stream(2)
	light.send(5)
	light.end()
	await(4000)
	t.Logf("the applications were at most %d records behind", longest)
}
