package cluster

import (
	"crypto/ed25519"
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sim/vtime"
)

// planForReader is a cluster with frequent checkpoints that one key may read, and what follows it with that key.
func planForReader(t *testing.T, f int, changes ...func(*config.Cluster)) (*plan, follow.Config) {
	key := testcluster.Key(0)
	p := newPlan(t, f, 0, func(c *config.Cluster, n *config.Node) {
		quick(c, n)
		c.Limits.OrdinalWindow, c.Limits.CheckpointOrdinals, c.Readers = 8, 8, [][32]byte{client.PublicKey(key)}
		for _, change := range changes {
			change(c)
		}
	})
	return p, follow.Config{Cluster: p.current(), Key: key, Dir: t.TempDir()}
}

func openFollower(t *testing.T, cfg follow.Config, a app.Application) *follow.Follower {
	t.Helper()
	f, err := follow.Open(within(t), cfg, a)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}

// has demands that a ledger has so many updates now, each once.
func (l *ledger) has(t *testing.T, want int) {
	t.Helper()
	if got := l.wait(within(t), 0); got != want {
		t.Fatalf("a read sees %d updates, and clients were told of %d", got, want)
	}
}

// wantEnd demands that a follower ends by itself.
func wantEnd(t *testing.T, f *follow.Follower, want error) {
	t.Helper()
	select {
	case <-f.Done():
	case <-within(t).Done():
	}
	if err := f.Barrier(within(t)); !errors.Is(err, want) {
		t.Fatalf("the follower has ended with %v, want %v", err, want)
	}
}

// TestFollower: a follower begins with a checkpoint, reads what clients were told, goes on without its sender and in
// the next epoch, and ends when operators take its right away.
func TestFollower(t *testing.T) { vtime.Test(t, testFollower) }

func testFollower(t *testing.T) {
	often(t)
	p, cfg := planForReader(t, 1)
	all := p.residents(t)
	told := 0
	for stable := 0; stable < len(all); told++ {
		submitRounds(t, all[0], string(rune('a'+told)), 1)
		stable = 0
		for _, r := range all {
			stable += int(min(1, r.Status().Checkpoints.Stable))
		}
	}
	var jumped atomic.Uint64
	cfg.OnJump = jumped.Store
	read := &ledger{}
	f := openFollower(t, cfg, read)
	if read.has(t, told); jumped.Load() == 0 {
		t.Error("the follower has not begun with a checkpoint")
	}
	result, err := f.Submit(within(t), []byte("own"))
	if err != nil || string(result.Value) != "own" {
		t.Fatalf("%+v, %v", result, err)
	}
	read.has(t, told+1)

	running := p.reconfigure(t, config.Edits{Settings: []string{"limits.sessions=20000"}})
	submitRounds(t, all[1], "changed", 2)
	if err := f.Barrier(within(t)); err != nil {
		t.Fatal(err)
	}
	read.has(t, told+3)
	sender := f.Status().Sender
	lose(t, all[sender-1])
	other := all[sender%len(all)]
	submitRounds(t, other, "without the sender", 2)
	if err := f.Barrier(within(t)); err != nil {
		t.Fatal(err)
	}
	read.has(t, told+5)
	s := f.Status()
	if digest, held := other.DigestAt(s.Applied); held && digest != s.Digest || s.Cluster.Epoch != 2 || s.Liars != nil {
		t.Errorf("%+v; a replica has the digest %x", s, digest)
	}

	p.change(t, running, config.Edits{RemoveReaders: running.Readers, AddClients: running.Readers}, sender)
	wantEnd(t, f, follow.ErrNotReader)
	if left, _ := os.ReadDir(cfg.Dir); f.Close() != nil || len(left) != 1 {
		t.Errorf("the follower had %v in its folder, or cannot be closed", left)
	}
	if left, _ := os.ReadDir(cfg.Dir); len(left) != 0 {
		t.Errorf("the follower has left %v", left)
	}
}

// TestFollowersWithoutState: an application without snapshots is given everything, one that is stateless only what
// follows a checkpoint, and a key that is no reader nothing.
//
//make:test-race
func TestFollowersWithoutState(t *testing.T) { vtime.Test(t, testFollowersWithoutState) }

func testFollowersWithoutState(t *testing.T) {
	p, cfg := planForReader(t, 0)
	r := p.residents(t)[0]
	told := 0
	for ; r.Status().Checkpoints.Stable == 0; told++ {
		submitRounds(t, r, string(rune('a'+told)), 1)
	}
	whole, rest := &ledger{}, &ledger{}
	openFollower(t, cfg, &bare{ledger: whole})
	whole.has(t, told)
	cfg.Stateless = true
	openFollower(t, cfg, &bare{ledger: rest})
	if got := rest.wait(within(t), 0); got >= told {
		t.Errorf("a stateless follower was given %d of %d updates", got, told)
	}
	_, cfg.Key, _ = ed25519.GenerateKey(nil)
	if _, err := follow.Open(within(t), cfg, whole); !errors.Is(err, follow.ErrNotReader) {
		t.Errorf("a stranger follows: %v", err)
	}
}

// TestStatelessFollowerReportsGap checks that a slow observer stops at a gap, unless it has set OnJump.
func TestStatelessFollowerReportsGap(t *testing.T) { vtime.Test(t, testStatelessFollowerReportsGap) }

func testStatelessFollowerReportsGap(t *testing.T) {
	often(t)
	p, cfg := planForReader(t, 0, func(c *config.Cluster) { c.Limits.UpdateBytes = tapedUpdate })
	settings := p.Load(1)
	settings.Node.Queues.WatchBytes = 2 * settings.Cluster.Limits.UpdateBytes
	r := openReplica(t, settings, app.WithMap(map[string]string{}, func(app.Record) []byte { return nil }))
	cfg.Stateless = true
	gate := make(chan struct{})
	complete := openFollower(t, cfg, gated{&ledger{}, gate})
	var jumped atomic.Uint64
	cfg.OnJump = jumped.Store
	skipping := openFollower(t, cfg, gated{&ledger{}, gate})
	release := sync.OnceFunc(func() { close(gate) })
	defer release()
	for r.Status().Checkpoints.Stable < 96 { // more than a follower buffers
		if _, err := submit(within(t), r, make([]byte, settings.Cluster.Limits.UpdateBytes)); err != nil {
			t.Fatal(err)
		}
		wait.Until(t, "the followers have a record", func() bool {
			return complete.Status().Received > 0 && skipping.Status().Received > 0
		})
	}
	release()
	wantEnd(t, complete, follow.ErrRecordsGone)
	if err := skipping.Barrier(within(t)); err != nil || jumped.Load() == 0 {
		t.Errorf("with OnJump: %v, after a jump to %d", err, jumped.Load())
	}
}

// TestFollowerOfSurvivors: a follower ends that has what survivors give up.
func TestFollowerOfSurvivors(t *testing.T) { vtime.Test(t, testFollowerOfSurvivors) }

func testFollowerOfSurvivors(t *testing.T) {
	often(t)
	p, cfg := planForReader(t, 0)
	r := p.residents(t)[0]
	submitRounds(t, r, "kept", 1)
	from := p.seal(t, cfg.Cluster, 1)
	submitRounds(t, r, "given up", 1)
	f := openFollower(t, cfg, &ledger{})
	d := p.emergency(t, cfg.Cluster, from, r.Status().Executed+4, config.Edits{})
	if err := p.survive(t, cfg.Cluster, 1, d); err != nil {
		t.Fatal(err)
	}
	<-r.Done()
	r.open(t)
	wantEnd(t, f, follow.ErrGivenUp)
	read := &ledger{}
	cfg.Cluster = f.Status().Cluster
	openFollower(t, cfg, read)
	read.has(t, 1)
}

// gated is a ledger that is given nothing until its gate is open.
type gated struct {
	*ledger
	gate chan struct{}
}

func (g gated) Deliver(batch []app.Record) [][]byte {
	<-g.gate
	return g.ledger.Deliver(batch)
}

// TestReplicaBarrier: a replica's barrier waits until its application has what another replica has told a client.
//
//make:test-race
func TestReplicaBarrier(t *testing.T) {
	skipIfShort(t)
	vtime.Test(t, testReplicaBarrier)
}

func testReplicaBarrier(t *testing.T) {
	p := newPlan(t, 1, 0, nil)
	slow := gated{&ledger{}, make(chan struct{})}
	reader, writer := p.open(t, 4, slow), p.open(t, 1, echo)
	p.open(t, 2, echo)
	p.open(t, 3, echo)
	if err := reader.Barrier(within(t)); err != nil {
		t.Fatal(err)
	}
	mustSubmit(t, writer, "told", 1)
	passed := make(chan error, 1)
	go func() { passed <- reader.Barrier(within(t)) }()
	for range 20 { // as many round trips of another replica
		if err := writer.Barrier(within(t)); err != nil {
			t.Fatal(err)
		}
	}
	if len(passed) > 0 {
		t.Error("the barrier has passed before the application had the update")
	}
	close(slow.gate)
	if err := <-passed; err != nil {
		t.Fatal(err)
	}
	slow.has(t, 1)
}
