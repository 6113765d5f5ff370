package succession

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/guard"
	"github.com/primebft/prime/internal/sim/vtime"
)

// jobs keeps only the latest job. Its Restore has a common mistake: encoding/json keeps the entries of an existing map.
// That is harmless in a new process, and a snapshot of the nil map removes the entries.
type jobs struct{ open map[string]bool }

func (j *jobs) Deliver(batch []app.Record) [][]byte {
	return app.Func(func(r app.Record) []byte {
		j.open = map[string]bool{string(r.Payload): true}
		return nil
	}).Deliver(batch)
}

func (j *jobs) Snapshot() (app.Snapshot, error) {
	text, err := json.Marshal(j.open)
	return app.Bytes(text), err
}

func (j *jobs) Restore(from io.Reader) error {
	text, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, &j.open)
}

// jobTable is jobs as a database.
type jobTable struct {
	jobs
	position []byte
	keeps    bool // Clear removes nothing
}

func (j *jobTable) Position() ([]byte, error) { return j.position, nil }

func (j *jobTable) Clear() error {
	if !j.keeps {
		j.open = nil
	}
	return nil
}

func (j *jobTable) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	j.position = slices.Clone(position)
	return j.Deliver(batch), nil
}

// strictJobs replaces its state, but cannot read the snapshot of its initial one.
type strictJobs struct{ jobs }

func (j *strictJobs) Restore(from io.Reader) error {
	var read jobs
	if err := read.Restore(from); err != nil || read.open == nil {
		return errors.New("no jobs")
	}
	j.open = maps.Clone(read.open)
	return nil
}

func (c *trialCluster) submitJob(ctx context.Context, job string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	_, err := c.conn.Submit(ctx, []byte(job))
	return err
}

// withJobs runs a change while a client submits jobs, so that the epoch begins with another state than its trial had.
func (c *trialCluster) withJobs(change func() error) error {
	load, stop := context.WithCancel(c.t.Context())
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stop()
	writer.Go(func() {
		for i := 0; c.submitJob(load, fmt.Sprint("job ", i)) == nil; i++ {
			vtime.Elapse(20 * time.Millisecond)
		}
	})
	return change()
}

// The next epoch needs the new r4, because r3 is down. The change must be refused, also when it is repeated, or else r4
// must work. In the control, r3 stops only afterwards, so there is no trial.
//
//make:test-long
//make:test-virtual trial
func TestTrialRestoreDoesNotBreakTheRealOne(t *testing.T) {
	for name, x := range map[string]struct {
		app                       app.Application
		process, refused, untried bool
	}{
		"control, no trial":        {app: new(jobs), untried: true},
		"trial":                    {app: new(jobs)},
		"empty map":                {app: &jobs{open: map[string]bool{}}, refused: true},
		"unreadable initial state": {app: new(strictJobs)},
		"database":                 {app: app.Durable(new(jobTable))},
		"faulty Clear":             {app: app.Durable(&jobTable{keeps: true}), refused: true},
		"process":                  {app: new(jobs), process: true},
		"process, empty map":       {app: &jobs{open: map[string]bool{}}, process: true, refused: true},
		"process, database":        {app: app.Durable(new(jobTable)), process: true},
		"process, faulty Clear":    {app: app.Durable(&jobTable{keeps: true}), process: true, refused: true},
	} {
		t.Run(name, func(t *testing.T) {
			runTrialAs(t, func(*fragile) (app.Application, error) { return new(jobs), nil }, func(c *trialCluster) {
				c.must(c.submitJob(c.t.Context(), "first"))
				if x.process {
					x.app = c.spareProcess(x.app)
				}
				edits, r4 := c.startReplacement(x.app, nil)
				var absent []int
				if !x.untried {
					c.Kill(3)
					absent = []int{3}
				}
				change := func() error { return c.change(edits, absent...) }
				err := c.withJobs(change)
				if x.refused {
					if !strings.Contains(fmt.Sprint(err), guard.ErrKeepsState.Error()) {
						c.t.Fatalf("got %v, want %v", err, guard.ErrKeepsState)
					}
					vtime.Elapse(time.Minute) // a verdict stands for a while
					// The process of this test restarts with the same application, which a real one cannot.
					if !x.process && c.withJobs(change) == nil {
						c.t.Error("the repeated change has succeeded")
					}
					c.must(c.submitJob(c.t.Context(), "last"))
					return
				}
				c.must(err)
				c.Kill(4) // the old one
				if x.untried {
					vtime.Elapse(5 * time.Second)
					c.Kill(3)
				}
				c.must(c.submitJob(c.t.Context(), "last"))
				vtime.Elapse(10 * time.Second)
				if s := r4.Status(); s.Health.Condition.Down() {
					c.t.Fatalf("the new r4 is %s: %q", s.Health.Condition, s.Health.Reasons)
				}
				c.must(c.change(anySetting, 3)) // which needs equal snapshots at r1, r2 and r4
			})
		})
	}
}
