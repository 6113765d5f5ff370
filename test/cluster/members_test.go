package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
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
	name           string
	dir            string
	peers, clients net.Listener
	ledger         *ledger
	bare           *bare     // what the application is, if it has no snapshots; nil: it has
	wrap           node.Wrap // of a faulty replica
	options        []prime.Option
	*prime.Replica
}

// open starts the replica, also again.
func (r *resident) open(tb testing.TB) {
	tb.Helper()
	cfg, err := prime.LoadConfig(r.dir)
	if err != nil {
		tb.Fatal(err)
	}
	options := append([]prime.Option{prime.WithChecks(), renewedOften()}, r.options...)
	if r.peers != nil {
		options = append(options, prime.WithListeners(r.peers, r.clients))
	}
	if r.wrap != nil {
		options = append(options, intercept.Core(r.wrap))
	}
	r.peers, r.clients, r.ledger = nil, nil, &ledger{}
	var a app.Application = r.ledger
	if r.bare != nil {
		r.bare = &bare{ledger: r.ledger}
		a = r.bare
	}
	r.openWith(tb, cfg, a, options...)
}

// openWith starts the replica with any application.
func (r *resident) openWith(tb testing.TB, cfg prime.Config, a app.Application, options ...prime.Option) {
	tb.Helper()
	r.Replica = openReplica(tb, cfg, a, options...)
}

// residents are the replicas with which a cluster begins. All of them run when it returns.
func (p *plan) residents(tb testing.TB) (all []*resident) { return p.residentsOf(tb, false) }

// residentsOf are residents; simple: their applications have no snapshots.
func (p *plan) residentsOf(tb testing.TB, simple bool) (all []*resident) {
	tb.Helper()
	for i := range p.group.N() {
		name := fmt.Sprint("r", i+1)
		r := &resident{name: name, dir: filepath.Join(p.dir, name), peers: p.peers[i], clients: p.clients[i]}
		if simple {
			r.bare = &bare{}
		}
		r.open(tb)
		all = append(all, r)
	}
	testcluster.WaitRunning(tb, all...)
	return all
}

// newcomer makes the folder of a replica that is to be added to a running cluster.
func newcomer(tb testing.TB, id int) (*resident, config.Replica) {
	tb.Helper()
	name := fmt.Sprint("new-", id)
	r := &resident{name: name, dir: filepath.Join(tb.TempDir(), name), peers: listen(tb), clients: listen(tb)}
	public, _, err := config.Keygen(r.dir, config.Replica{
		ID: id, PeerAddress: r.peers.Addr().String(), ClientAddress: r.clients.Addr().String(),
	})
	if err != nil {
		tb.Fatal(err)
	}
	return r, public
}

// join starts a newcomer with the configuration that will have it as a member.
func (r *resident) join(tb testing.TB, o *operators, next config.Cluster) {
	tb.Helper()
	node := config.Local()
	node.Storage.Mode = config.StorageDurable
	if _, err := config.JoinRunning(r.dir, next, node); err != nil {
		tb.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(r.dir, reconfig.OperatorsFile), o.who.Encode(), 0o644); err != nil {
		tb.Fatal(err)
	}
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
func TestMembersChange(t *testing.T) {
	often(t)
	eachKind(t, membersChange)
}

func membersChange(t *testing.T, simple bool) {
	p := newPlan(t, 1, 0, quick)
	o := p.newOperators(t)
	all := p.residentsOf(t, simple)
	running := p.config(t, 1).Cluster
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
	next := o.document(t, running, edits).Change.Next
	for _, r := range fresh { // before the cluster needs them
		r.join(t, o, next)
	}
	running = o.change(t, running, edits)
	all = append(all, fresh...)
	reachAll(t, all, 2)

	running = o.change(t, running, config.Edits{Settings: []string{"f=1", "k=1"}, Remove: []int{3}}) // r7 becomes r3
	removed := []*resident{all[2]}
	all = append(all[:2:2], all[6], all[3], all[4], all[5])
	reachAll(t, all, 3)

	o.change(t, running, config.Edits{Settings: []string{"k=0"}, Remove: []int{5, 6}})
	removed = append(removed, all[4:]...)
	all = all[:4]
	reachAll(t, all, 4)
	for _, r := range removed {
		r.wantRemoved(t)
	}
	want := updates.end(t)
	for _, r := range all {
		if got := r.ledger.wait(within(t), want); got != want {
			t.Errorf("%s has executed %d updates, and %d were submitted", r.name, got, want)
		}
		r.complete(t)
	}
}

func reachAll(tb testing.TB, all []*resident, epoch uint32) {
	tb.Helper()
	for _, r := range all {
		reach(tb, r.Replica, epoch)
	}
}

// wantRemoved waits until a replica that was removed from its cluster has ended for that reason.
func (r *resident) wantRemoved(tb testing.TB) {
	tb.Helper()
	select {
	case <-r.Done():
	case <-within(tb).Done():
		tb.Fatalf("%s, which was removed, is still %s", r.name, r.Status().State)
	}
	if err := r.Err(); !errors.Is(err, prime.ErrRemoved) {
		tb.Errorf("%s ended with %v, want ErrRemoved", r.name, err)
	}
}

// TestAwayThroughChanges: a replica that was away through two changes comes back by itself, with everything.
func TestAwayThroughChanges(t *testing.T) {
	often(t)
	eachKind(t, awayThroughChanges)
}

func awayThroughChanges(t *testing.T, simple bool) {
	p := newPlan(t, 1, 0, func(c *config.Cluster, n *config.Node) {
		n.Storage.Mode = config.StorageDurable
		c.Limits.CheckpointOrdinals = 100
	})
	o := p.newOperators(t)
	all := p.residentsOf(t, simple)
	mustSubmit(t, all[3].Replica, "before", 5)
	if err := all[3].Close(); err != nil {
		t.Fatal(err)
	}
	updates, running := submitAt(t, all[0]), p.config(t, 1).Cluster
	running = o.change(t, running, config.Edits{Settings: []string{"limits.sessions=20000"}}, 4)
	reachAll(t, all[:3], 2)
	o.change(t, running, config.Edits{Settings: []string{"limits.ordinal_window=32"}}, 4)
	reachAll(t, all[:3], 3)
	all[3].open(t)
	reach(t, all[3].Replica, 3)
	want := updates.end(t) + 5
	mustSubmit(t, all[3].Replica, "after", 5)
	for _, r := range all {
		if got := r.ledger.wait(within(t), want+5); got != want+5 {
			t.Errorf("%s has executed %d updates, and %d were submitted", r.name, got, want+5)
		}
		r.complete(t)
	}
}
