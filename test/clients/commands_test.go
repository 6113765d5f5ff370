package clients

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/receipt"
)

// A command prepares itself, and returns the part that is timed.
type command func(c *cluster) func() error

func change(absent ...int) command {
	return func(c *cluster) func() error {
		m, key := c.Operator()
		edits := config.Edits{Settings: []string{"limits.sessions=30000"}}
		return func() error {
			_, err := m.Reconfigure(c.t.Context(), manage.Change{Edits: edits, Absent: absent}, key)
			return err
		}
	}
}

func backup(c *cluster) func() error {
	m, _ := c.Operator()
	return func() error {
		_, err := m.Backup(c.t.Context(), "/m/backup", manage.BackupOptions{})
		return err
	}
}

// history is prime change log with an outdated cluster.toml.
func history(c *cluster) func() error {
	old := c.Config()
	c.must(change()(c)())
	return func() error {
		running, err := survey.Find(c.t.Context(), old, nil)
		if err == nil {
			_, err = running.History(c.t.Context())
		}
		return err
	}
}

// submitWithReceipt is prime submit --receipt.
func submitWithReceipt(c *cluster) func() error {
	c.must(change()(c)())
	return func() error {
		conn := c.Client()
		c.must(conn.Renumber(c.t.Context()))
		result, err := conn.Submit(c.t.Context(), nil)
		if err == nil {
			_, err = receipt.Get(c.t.Context(), result)
		}
		return err
	}
}

// TestCommandsDoNotWaitForOneReplica lets r1, which commands ask first, stop answering after some connections.
//
//make:test-long
//make:test-virtual change_without_r1_after_1000
func TestCommandsDoNotWaitForOneReplica(t *testing.T) {
	if testing.Short() {
		t.Skip("starts 18 clusters")
	}
	for _, x := range []struct {
		name     string
		command  command
		answered []int64
	}{
		{"change without r1", change(1), []int64{0, 1}},
		{"change", change(), []int64{2, 3}}, // it needs r1's state and vote
		{"backup", backup, []int64{0, 1, 2, 3}},
		{"history", history, []int64{0, 1, 2}},
		{"receipt", submitWithReceipt, []int64{0, 1}},
	} {
		var healthy time.Duration
		for _, answered := range append([]int64{1000}, x.answered...) {
			run(t, fmt.Sprint(x.name, " after ", answered), func(t *testing.T, c *cluster) {
				conn := c.dial(2, 0)
				c.submit(conn, 1)
				conn.Close()
				call := x.command(c)
				var dials atomic.Int64
				c.breakPort(1, portFault{hangs: func() bool { return dials.Add(1) > answered }})
				began := time.Now()
				c.must(call())
				took := time.Since(began)
				if t.Log(took); answered == 1000 {
					healthy = took
				} else if took > healthy+3*time.Second || dials.Load() <= answered {
					t.Errorf("it took %v instead of %v, with %d connections to r1", took, healthy, dials.Load())
				}
			})
		}
	}
}
