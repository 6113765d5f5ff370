package cluster

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
)

// durableReplicas takes a checkpoint every 100 ordinals.
func durableReplicas(c *config.Cluster, _ *config.Node) {
	c.Limits.CheckpointOrdinals = 100
}

// askReplica asks a replica of a configuration something as an operator.
func askReplica[A any](tb testing.TB, key ed25519.PrivateKey, c config.Cluster, id int,
	ask func(context.Context, *operator.Conn) (A, error)) (A, error) {
	tb.Helper()
	r, ok := c.Replica(id)
	if !ok {
		tb.Fatalf("there is no r%d", id)
	}
	conn, err := operator.Dial(within(tb), r.ClientAddress, r.PublicKey, key)
	if err != nil {
		tb.Fatal(err)
	}
	defer conn.Close()
	return ask(within(tb), conn)
}

// sealAt returns one replica's checkpoint of everything that it has executed.
func (o *operators) sealAt(tb testing.TB, running config.Cluster, id int) operator.Sealed {
	tb.Helper()
	s, err := askReplica(tb, o.key, running, id, func(ctx context.Context, c *operator.Conn) (operator.Sealed, error) {
		return c.Seal(ctx, reconfig.NewAppeal(o.key, running))
	})
	if err != nil {
		tb.Fatalf("r%d: %v", id, err)
	}
	return s
}

// seal is the checkpoint that all these replicas have of everything that they have executed.
func (o *operators) seal(tb testing.TB, running config.Cluster, ids ...int) operator.Sealed {
	tb.Helper()
	var sealed []operator.Sealed
	wait.For(tb, func() error {
		sealed = nil
		for _, id := range ids {
			sealed = append(sealed, o.sealAt(tb, running, id))
		}
		if sealed = slices.Compact(sealed); len(sealed) > 1 {
			return fmt.Errorf("the survivors have different states: %v", sealed)
		}
		return nil
	})
	return sealed[0]
}

// emergency is a change by which survivors go on from a checkpoint.
func (o *operators) emergency(tb testing.TB, running config.Cluster, from operator.Sealed, newest uint64,
	edits config.Edits) *reconfig.Document {
	tb.Helper()
	change := o.unsigned(tb, running, edits)
	change.Until = time.Now().Add(time.Hour) // survivors check it against their clocks
	change.Survivors = &reconfig.Survivors{
		Ordinal: from.Ordinal, Digest: from.Digest, Newest: newest, Form: reconfig.FormOf(running),
	}
	return o.sign(tb, change)
}

// replaceLost forces a change by which r1 and r2 continue with a new r3 and r4, and starts those.
func (p *plan) replaceLost(tb testing.TB) config.Cluster {
	tb.Helper()
	running, edits := p.current(), config.Edits{}
	from := p.seal(tb, running, 1, 2)
	for id := 3; id <= 4; id++ {
		r, public := newcomer(tb, id)
		p.all[id-1], edits.Replace = r, append(edits.Replace, public)
	}
	d := p.emergency(tb, running, from, from.Ordinal, edits)
	if err := errors.Join(p.survive(tb, running, 1, d), p.survive(tb, running, 2, d)); err != nil {
		tb.Fatal(err)
	}
	for _, r := range p.all[2:] {
		r.join(tb, p, d.Change.Next)
	}
	return d.Change.Next
}

// survive gives a change to a survivor.
func (o *operators) survive(tb testing.TB, running config.Cluster, id int, d *reconfig.Document) error {
	tb.Helper()
	r, _ := running.Replica(id)
	ctx := within(tb)
	var err error
	wait.Until(tb, "the survivor answers", func() bool {
		var conn *operator.Conn
		conn, err = operator.Dial(ctx, r.ClientAddress, r.PublicKey, o.key)
		if err == nil {
			err = conn.Survive(ctx, d)
			_ = conn.Close()
		}
		// A replica that has fetched the change from a peer closes its connections when it enters the next epoch.
		_, broken := errors.AsType[*net.OpError](err)
		return !broken && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) || ctx.Err() != nil
	})
	return err
}

// submitRounds submits updates one after the other, so that each has an ordinal of its own.
func submitRounds(tb testing.TB, r *resident, name string, count int) {
	tb.Helper()
	for i := range count {
		mustSubmit(tb, r.Replica, fmt.Sprint(name, "-", i), 1)
	}
}

// lose ends replicas for good, or for now.
func lose(tb testing.TB, lost ...*resident) {
	tb.Helper()
	for _, r := range lost {
		if err := r.CloseNow(); err != nil {
			tb.Fatal(err)
		}
	}
}

// wantExecuted demands that all replicas have executed so many updates, each once.
func wantExecuted(tb testing.TB, want int, all ...*resident) {
	tb.Helper()
	for _, r := range all {
		if got := r.ledger.wait(within(tb), want); got != want {
			tb.Errorf("%s has executed %d updates, and not %d", r.name, got, want)
		}
	}
}

// TestSurvivors: two of four replicas are lost for good. The two that are left go on with two new ones, with everything
// that either had executed, and what was under way is executed once.
func TestSurvivors(t *testing.T) { vtime.Test(t, testSurvivors) }

func testSurvivors(t *testing.T) {
	often(t)
	p, all := startPlan(t, 1, 0, durableReplicas)
	submitRounds(t, all[2], "before", 10)
	wantExecuted(t, 10, all...)
	lose(t, all[2:]...)
	waiting := make(chan error, 1)
	go func() { waiting <- submitMany(within(t), all[0].Replica, "waiting", 5) }()

	p.replaceLost(t)
	if err := <-waiting; err != nil {
		t.Fatal(err)
	}
	reachAll(t, all, 2)
	wantExecuted(t, 15, all...)
	submitRounds(t, all[3], "after", 1)
	wantExecuted(t, 16, all...)
}

// TestSurvivorAlone: one of four replicas is left. It begins an epoch for which it needs another one, and those that
// come back follow it, because operators have completed it. One that is not a member any more ends.
func TestSurvivorAlone(t *testing.T) { vtime.Test(t, testSurvivorAlone) }

func testSurvivorAlone(t *testing.T) {
	often(t)
	p, all := startPlan(t, 1, 0, durableReplicas)
	submitRounds(t, all[1], "before", 3)
	lose(t, all[1])
	submitRounds(t, all[0], "without r2", 3)
	lose(t, all[2:]...)

	change := manage.Change{Survivors: true, From: 1, Absent: []int{2, 3}}
	change.Settings = []string{"f=0"}
	if _, err := p.manager().Reconfigure(within(t), change, p.key); err != nil {
		t.Fatal(err)
	}
	all[1].open(t)
	submitRounds(t, all[0], "after", 3)
	wantExecuted(t, 9, all[:2]...)
	all[3].open(t)
	wantEnded(t, all[3].Replica, prime.ErrRemoved)
}

// TestSurvivorsGiveUp: operators go on from an earlier state than a survivor has. What that had executed more is in a
// file, and gone when it has started again.
func TestSurvivorsGiveUp(t *testing.T) { vtime.Test(t, testSurvivorsGiveUp) }

func testSurvivorsGiveUp(t *testing.T) {
	often(t)
	p := newPlan(t, 0, 0, durableReplicas)
	r := p.residents(t)[0]
	running := p.current()
	submitRounds(t, r, "kept", 3)
	from := p.seal(t, running, 1)
	submitRounds(t, r, "given up", 2)
	newest := r.Status().Executed

	early := p.emergency(t, running, from, newest-1, config.Edits{})
	if err := p.survive(t, running, 1, early); err == nil || !strings.Contains(err.Error(), "has executed ordinal") {
		t.Errorf("a change that was made before the last update: %v", err)
	}
	d := p.emergency(t, running, from, newest, config.Edits{})
	if err := p.survive(t, running, 1, d); err != nil {
		t.Fatal(err)
	}
	<-r.Done()
	if err := r.Err(); !errors.Is(err, prime.ErrGivenUp) {
		t.Fatalf("%v, want ErrGivenUp", err)
	}
	text, err := os.ReadFile(filepath.Join(r.dir, "given-up.json"))
	if err != nil {
		t.Fatal(err)
	}
	var lost []string
	for lines := json.NewDecoder(bytes.NewReader(text)); lines.More(); {
		var line struct{ Payload []byte }
		if err := lines.Decode(&line); err != nil {
			t.Fatal(err)
		}
		lost = append(lost, string(line.Payload))
	}
	if want := []string{"given up-0-0", "given up-1-0"}; !slices.Equal(lost, want) {
		t.Errorf("%q is said to be given up, and not %q", lost, want)
	}
	r.open(t)
	wantExecuted(t, 3, r)
	submitRounds(t, r, "after", 2)
	wantExecuted(t, 5, r)
	if epoch := r.Status().Epoch; epoch != 2 {
		t.Errorf("it is in epoch %d", epoch)
	}
}

// TestSecondEmergency: a survivor refuses a change that operators have not signed, and every other one after the first.
// Killed at any moment, it ends in the epoch of the first.
func TestSecondEmergency(t *testing.T) { vtime.Test(t, testSecondEmergency) }

func testSecondEmergency(t *testing.T) {
	often(t)
	p := newPlan(t, 0, 0, durableReplicas)
	r := p.residents(t)[0]
	running := p.current()
	submitRounds(t, r, "before", 3)
	from := p.seal(t, running, 1)
	first := p.emergency(t, running, from, from.Ordinal, config.Edits{})
	second := p.emergency(t, running, from, from.Ordinal, config.Edits{Settings: []string{"limits.sessions=20000"}})

	unauthorized := p.operators
	_, unauthorized.key, _ = ed25519.GenerateKey(nil)
	forged := unauthorized.emergency(t, running, from, from.Ordinal, config.Edits{})
	if err := p.survive(t, running, 1, forged); err == nil || !strings.Contains(err.Error(), "is not an operator") {
		t.Errorf("a change signed by an unauthorized key: %v", err)
	}
	if err := p.survive(t, running, 1, first); err != nil {
		t.Fatal(err)
	}
	lose(t, r)
	r.open(t)
	if epoch := r.Status().Epoch; epoch != 2 {
		t.Errorf("started again, it is in epoch %d", epoch)
	}
	if err := p.survive(t, p.current(), 1, first); err != nil {
		t.Errorf("the same change again: %v", err)
	}
	err := p.survive(t, p.current(), 1, second)
	for _, d := range []*reconfig.Document{first, second} {
		digest := d.Digest()
		if name := hex.EncodeToString(digest[:8]); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("a second change for the same epoch: %v, which does not name %s", err, name)
		}
	}
	submitRounds(t, r, "after", 2)
	wantExecuted(t, 5, r)
}

// keepLog copies the log of a replica that has stopped. What it returns puts the copy back, and leaves what says how
// far the log had come since: as in a backup that was taken while the replica ran.
func (r *resident) keepLog(tb testing.TB) (back func()) {
	tb.Helper()
	log, copied := filepath.Join(r.dir, node.LogFolder), filepath.Join(tb.TempDir(), "log")
	if err := os.CopyFS(copied, os.DirFS(log)); err != nil {
		tb.Fatal(err)
	}
	return func() {
		if err := errors.Join(os.RemoveAll(log), os.CopyFS(log, os.DirFS(copied))); err != nil {
			tb.Fatal(err)
		}
	}
}

// TestLogsWithoutTheirEnds: all replicas are put back from a backup that was taken while they ran, so that the end of
// each log is missing. None can get a new key from the others. Operators go on with the newest state that one has.
//
//make:test-long
func TestLogsWithoutTheirEnds(t *testing.T) {
	for name, second := range map[string]int{"short": 3, "a checkpoint after the end of one log": 110} {
		vtime.Run(t, name, func(t *testing.T) { testLogsWithoutTheirEnds(t, second) })
	}
}

func testLogsWithoutTheirEnds(t *testing.T, second int) {
	often(t)
	p, all := startPlan(t, 1, 0, durableReplicas)
	running := p.current()
	submitRounds(t, all[0], "first", 3)
	wantExecuted(t, 3, all...)
	lose(t, all...)
	back := []func(){all[0].keepLog(t)}
	p.residents(t)
	submitRounds(t, all[0], "second", second)
	wantExecuted(t, 3+second, all...)
	lose(t, all...)
	for _, r := range all[1:] {
		back = append(back, r.keepLog(t))
	}
	p.residents(t)
	submitRounds(t, all[0], "lost", 3)
	lose(t, all...)
	for _, put := range back {
		put()
	}
	for _, r := range all { // as from a backup: every file is a new one
		r.copyInPlace(t)
	}
	p.residents(t)

	newest := operator.Sealed{}
	for id := 1; id <= 4; id++ {
		if s := p.sealAt(t, running, id); s.Ordinal > newest.Ordinal {
			newest = s
		}
	}
	d := p.emergency(t, running, newest, newest.Ordinal, config.Edits{})
	for id := 1; id <= 4; id++ {
		if err := p.survive(t, running, id, d); err != nil {
			t.Fatalf("r%d: %v", id, err)
		}
	}
	reachAll(t, all, 2)
	submitRounds(t, all[0], "after", 1)
	wantExecuted(t, 3+second+1, all...)
}

// TestLogWithoutItsEnd: one replica lacks the end of its log, and gets a new key from the others.
func TestLogWithoutItsEnd(t *testing.T) { vtime.Test(t, testLogWithoutItsEnd) }

func testLogWithoutItsEnd(t *testing.T) {
	often(t)
	_, all := startPlan(t, 1, 0, durableReplicas)
	submitRounds(t, all[0], "before", 3)
	wantExecuted(t, 3, all...)
	lose(t, all[1])
	back := all[1].keepLog(t)
	all[1].open(t)
	submitRounds(t, all[1], "forgotten", 3)
	lose(t, all[1])
	back()
	all[1].open(t)
	reachAll(t, all, 2)
	submitRounds(t, all[1], "after", 1)
	wantExecuted(t, 7, all...)
}
