package cluster

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"strings"
	"sync"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sim/vtime"
)

// tally counts updates: one by one, and by tens as version 2.
type tally struct {
	newest int
	mu     sync.Mutex
	step   int
	count  int
	given  map[string]int // what the count was after each update
}

func (c *tally) Deliver(batch []app.Record) [][]byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	results := make([][]byte, len(batch))
	for i, r := range batch {
		if r.Update() {
			c.count += c.step
			c.given[r.Position().String()] = c.count
			results[i] = r.Payload
		}
	}
	return results
}

func (c *tally) NewestVersion() int { return c.newest }

func (c *tally) Version(version int, _ uint64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.step = 1
	if version == 2 {
		c.step = 10
	}
	return nil
}

// after is what the count was after each update.
func (c *tally) after() map[string]int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.given)
}

// kept is a tally with snapshots.
type kept struct{ *tally }

func (k kept) Snapshot() (app.Snapshot, error) {
	text, err := json.Marshal(k.after())
	return app.Bytes(text), err
}

func (k kept) Restore(from io.Reader) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	clear(k.given)
	err := json.NewDecoder(from).Decode(&k.given)
	k.step, k.count = 0, 0
	for _, count := range k.given {
		k.count = max(k.count, count)
	}
	return err
}

func newTally(newest int, simple bool) (*tally, app.Application) {
	c := &tally{newest: newest, given: map[string]int{}}
	if simple {
		return c, c
	}
	return c, kept{c}
}

// TestApplicationVersions: all replicas have a new program, which goes on to act like the old one until operators say
// otherwise. Then it changes at the same ordinal everywhere, and does so again when the replicas start again.
//
//make:test-long
//make:test-virtual snapshots
func TestApplicationVersions(t *testing.T) {
	often(t)
	eachKind(t, applicationVersions)
}

func applicationVersions(t *testing.T, simple bool) {
	p := newPlan(t, 1, 0, quick)
	all, tallies := make([]*prime.Replica, 4), make([]*tally, 4)
	for i := range all {
		var a app.Application
		tallies[i], a = newTally(2, simple)
		all[i] = p.open(t, i+1, a)
	}
	updates := 0
	submit := func(count int) {
		t.Helper()
		mustSubmit(t, all[0], fmt.Sprint("after-", updates), count)
		updates += count
	}
	submit(20)
	p.change(t, p.current(), config.Edits{Settings: []string{"application_version=2"}})
	for _, r := range all {
		for r.Status().Epoch < 2 {
			submit(1)
		}
	}
	submit(20)
	awaitIdle(t, all)
	var want map[string]int
	for start := range 2 {
		for i := range all {
			wait.Until(t, "all updates are counted", func() bool { return len(tallies[i].after()) >= updates })
			got := tallies[i].after()
			if want == nil {
				want = got
			}
			most := 0
			for _, count := range got {
				most = max(most, count)
			}
			if !maps.Equal(got, want) || len(got) != updates || most < 20+10*20 || most > 10*(updates-20)+20 {
				t.Errorf("start %d: r%d counts up to %d in %d updates, the first has %d, and %d were submitted", start, i+1,
					most, len(got), len(want), updates)
			}
			closed(t, p.all[i])
		}
		for i := range all {
			var a app.Application
			tallies[i], a = newTally(2, simple)
			all[i] = p.open(t, i+1, a)
		}
	}
	if _, old := newTally(1, simple); all[0].Close() == nil {
		if _, err := prime.Open(p.Load(1), old); err == nil || !strings.Contains(err.Error(), "not version 2") {
			t.Errorf("a program that does not know the cluster's version starts with %v", err)
		}
	}
}

// TestOldProgramRefuses: a replica whose program does not know a version of the application does not vote for it.
func TestOldProgramRefuses(t *testing.T) { vtime.Test(t, testOldProgramRefuses) }

func testOldProgramRefuses(t *testing.T) {
	often(t)
	p := newPlan(t, 0, 0, quick)
	_, a := newTally(1, false)
	p.open(t, 1, a)
	for version, refused := range []bool{false, true} {
		d := p.draft(t, p.Config, fmt.Sprint("application_version=", version+1))
		if _, err := p.vote(t, p.Config, 1, d); (err != nil) != refused {
			t.Errorf("the vote for version %d: %v", version+1, err)
		}
	}
}
