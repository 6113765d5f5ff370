package cluster

import (
	"context"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/intercept"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/server/node"
)

// often marks a long test with many reconfigurations: it is skipped under -short and under the race detector.
func often(t *testing.T) {
	t.Helper()
	skipIfShort(t)
	if underRace {
		t.Skip("only without the race detector: make test-virtual")
	}
}

// resident is a replica of a cluster whose members change.
type resident struct {
	name, dir string
	ledger    *ledger
	bare      *bare     // what the application is, if it has no snapshots; nil: it has
	wrap      node.Wrap // of a faulty replica
	options   []prime.Option
	links     func() []prime.Option // for a transport, which lasts for one start
	*prime.Replica
}

// open starts the replica, also again.
func (r *resident) open(tb testing.TB) {
	tb.Helper()
	options := append([]prime.Option{prime.WithChecks(), intercept.RotationPause(time.Nanosecond)}, r.options...)
	if r.links != nil {
		options = append(options, r.links()...)
	}
	if r.wrap != nil {
		options = append(options, intercept.Core(r.wrap))
	}
	r.ledger = &ledger{}
	var a app.Application = r.ledger
	if r.bare != nil {
		r.bare = &bare{ledger: r.ledger}
		a = r.bare
	}
	r.openWith(tb, r.load(tb), a, options...)
}

func (r *resident) load(tb testing.TB) prime.Config {
	tb.Helper()
	cfg, err := prime.LoadConfig(r.dir)
	if err != nil {
		tb.Fatal(err)
	}
	return cfg
}

// openWith starts the replica with any application.
func (r *resident) openWith(tb testing.TB, cfg prime.Config, a app.Application, options ...prime.Option) {
	tb.Helper()
	r.Replica = openReplica(tb, cfg, a, options...)
}

// residents are the replicas with which a cluster begins. All of them run when it returns.
func (p *plan) residents(tb testing.TB) (all []*resident) { return p.residentsOf(tb, false) }

// residentsOf are residents; simple: their applications have no snapshots.
func (p *plan) residentsOf(tb testing.TB, simple bool) []*resident {
	tb.Helper()
	for _, r := range p.all {
		if simple {
			r.bare = &bare{}
		}
		r.open(tb)
	}
	p.awaitFirstStart(tb)
	return p.all
}

// newcomer makes the folder of a replica that is to be added to a running cluster.
func newcomer(tb testing.TB, id int) (*resident, config.Replica) {
	tb.Helper()
	name := fmt.Sprint("new-", id)
	r := &resident{name: name, dir: filepath.Join(tb.TempDir(), name)}
	return r, testcluster.Keygen(tb, r.dir, id)
}

// join starts a newcomer with the configuration that will have it as a member.
func (r *resident) join(tb testing.TB, p *plan, next config.Cluster) {
	tb.Helper()
	testcluster.Join(tb, r.dir, next, p.Node, p.who)
	r.open(tb)
}

// stream submits updates at a replica, five at a time, until it is told to stop.
type stream struct {
	stop  atomic.Bool
	count int
	err   chan error
}

func submitAt(tb testing.TB, r *resident) *stream {
	s := &stream{err: make(chan error, 1)}
	go func() {
		for !s.stop.Load() {
			ctx, cancel := context.WithTimeout(context.Background(), patience)
			err := submitMany(ctx, r.Replica, fmt.Sprint(r.name, "-", s.count), 5)
			if cancel(); err != nil {
				s.err <- err
				return
			}
			s.count += 5
		}
		s.err <- nil
	}()
	return s
}

// end is how many updates were submitted; each has had its result.
func (s *stream) end(tb testing.TB) int {
	tb.Helper()
	s.stop.Store(true)
	if err := <-s.err; err != nil {
		tb.Fatal(err)
	}
	return s.count
}

// TestMembersChange: four replicas become seven, six, and four again while updates come. Nothing is lost or executed
// twice, new replicas have the whole state, and those that were removed end.
//
//make:test-long
//make:test-virtual snapshots
func TestMembersChange(t *testing.T) {
	often(t)
	eachKind(t, membersChange)
}

func membersChange(t *testing.T, simple bool) {
	p := newPlan(t, 1, 0, quick)
	all := p.residentsOf(t, simple)
	running := p.current()
	updates := submitAt(t, all[0])

	edits := config.Edits{Settings: []string{"f=2"}}
	var fresh []*resident
	for id := 5; id <= 7; id++ {
		r, public := newcomer(t, id)
		if simple {
			r.bare = &bare{}
		}
		fresh, edits.Add = append(fresh, r), append(edits.Add, public)
	}
	next := p.document(t, running, edits).Change.Next
	for _, r := range fresh { // before the cluster needs them
		r.join(t, p, next)
	}
	running = p.change(t, running, edits)
	all = append(all, fresh...)
	reachAll(t, all, 2)

	running = p.change(t, running, config.Edits{Settings: []string{"f=1", "k=1"}, Remove: []int{3}}) // r7 becomes r3
	removed := []*resident{all[2]}
	all = append(all[:2:2], all[6], all[3], all[4], all[5])
	reachAll(t, all, 3)

	p.change(t, running, config.Edits{Settings: []string{"k=0"}, Remove: []int{5, 6}})
	removed = append(removed, all[4:]...)
	all = all[:4]
	reachAll(t, all, 4)
	want := updates.end(t)
	for _, r := range removed {
		wantEnded(t, r.Replica, prime.ErrRemoved)
	}
	wantExecuted(t, want, all...)
	for _, r := range all {
		r.complete(t)
	}
}

func reachAll(tb testing.TB, all []*resident, epoch uint32) {
	tb.Helper()
	for _, r := range all {
		reach(tb, r.Replica, epoch)
	}
}

// TestAwayThroughChanges: a replica that was away through two changes comes back by itself, with everything.
//
//make:test-long
//make:test-virtual snapshots
func TestAwayThroughChanges(t *testing.T) {
	often(t)
	eachKind(t, awayThroughChanges)
}

func awayThroughChanges(t *testing.T, simple bool) {
	p := newPlan(t, 1, 0, durableReplicas)
	all := p.residentsOf(t, simple)
	mustSubmit(t, all[3].Replica, "before", 5)
	closed(t, all[3])
	updates := submitAt(t, all[0])
	p.reconfigure(t, config.Edits{Settings: []string{"limits.sessions=20000"}}, 4)
	p.reconfigure(t, config.Edits{Settings: []string{"limits.ordinal_window=32"}}, 4)
	all[3].open(t)
	reach(t, all[3].Replica, 3)
	want := updates.end(t) + 5
	mustSubmit(t, all[3].Replica, "after", 5)
	wantExecuted(t, want+5, all...)
	for _, r := range all {
		r.complete(t)
	}
}
