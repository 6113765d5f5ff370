package host

import (
	"errors"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/wal"
	"github.com/primebft/prime/internal/lab/storage/storagetest"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/storage/file"
)

// certificateShaped has the form of a reconfiguration certificate of epoch 0, without votes.
var certificateShaped = "prime-change-decision-v1" + string(make([]byte, 46))

// single is a cluster of one replica in epoch 2 that is built by the constructor, and the payloads that it delivers.
type single struct {
	*alone
	stream []string
	seq    uint64
}

// singleShared returns the shared settings of that cluster.
func singleShared(t *testing.T) (*Shared, Local) {
	t.Helper()
	c := config.Cluster{Epoch: 2, Rules: 5, Limits: config.DefaultLimits(),
		Replicas: []config.Replica{{ID: 1, PublicKey: make([]byte, 32)}}}
	c.Limits.OrdinalWindow, c.Limits.CheckpointOrdinals, c.Limits.CheckpointBytes = 4, 0, 0 // history is dropped early
	shared, err := NewShared(c)
	if err != nil {
		t.Fatal(err)
	}
	n := config.Local()
	n.ID = 1
	l := LocalOf(n, c)
	l.Wall = int64(time.Hour)
	return shared, l
}

// startSingle starts the replica, and replays its log if that is not new. With a nil log it is ephemeral.
func startSingle(t *testing.T, log *file.Log, standardFrom uint64) *single {
	t.Helper()
	shared, l := singleShared(t)
	var replay bool
	var err error
	if log != nil {
		l.Log = &Log{Usable: func(uint64) bool { return false }, StandardFrom: standardFrom}
		if replay, err = shared.OpenLog(log, l, false); err != nil {
			t.Fatal(err)
		}
	}
	h, err := shared.NewHost(l)
	if err != nil {
		t.Fatal(err)
	}
	s := &single{alone: &alone{Host: h, t: t, log: log, now: ms}}
	s.see = func(out *Output) { s.collect(&out.Output) }
	if !replay {
		return s
	}
	past := Past{Log: log, Start: l.Log.Start, Limits: shared.Wire(),
		Complete: func(m wire.Message) wire.Message { return m }}
	last, err := h.Restore(&past, func(_ *wal.Entry, out *effect.Output) error { s.collect(out); return nil })
	if err != nil {
		t.Fatal(err)
	}
	s.now, s.seq = last+ms, uint64(last)/1000
	h.Resume(s.now, l.Wall, l.Timing)
	return s
}

func (s *single) collect(out *effect.Output) {
	for i := range out.Deliver {
		for _, u := range out.Deliver[i].Updates {
			s.stream = append(s.stream, string(u.Payload))
		}
	}
}

// execute has each payload ordered and executed, and then writes the rest of the log.
func (s *single) execute(payloads ...string) {
	for _, p := range payloads {
		s.seq++
		s.Step(s.now, submitted(s.seq, p))
		s.run()
	}
	if w := s.Rest(); w != nil {
		carryOut(s.t, s.log, w)
	}
}

// TestStorageDoesNotSelectTheExecutionRule: a durable and an ephemeral replica leave the same updates out of the
// stream, although neither knows a reconfiguration.
func TestStorageDoesNotSelectTheExecutionRule(t *testing.T) {
	t.Parallel()
	for name, log := range map[string]*file.Log{"durable": storagetest.InMemory(t), "ephemeral": nil} {
		s := startSingle(t, log, 0)
		s.execute("first", certificateShaped, Filler, "last")
		if want := []string{"first", "last"}; !slices.Equal(s.stream, want) {
			t.Errorf("the %s replica delivers %q, want %q", name, s.stream, want)
		}
	}
}

// TestLegacyRuleAppliesOnlyToReplay: every start replays the old part of a log by the legacy rule and the rest by the
// standard rule, and executes new updates by the standard rule.
func TestLegacyRuleAppliesOnlyToReplay(t *testing.T) {
	t.Parallel()
	log := storagetest.InMemory(t)
	old := startSingle(t, log, 0)
	old.legacy = true // as release 3 with its own transport
	want := []string{"first", certificateShaped, Filler}
	if old.execute(want...); !slices.Equal(old.stream, want) {
		t.Fatalf("the legacy rule delivers %q, want %q", old.stream, want)
	}
	if wrong := startSingle(t, log, 0); !slices.Equal(wrong.stream, want[:1]) {
		t.Fatalf("replay by the standard rule delivers %q, so the log does not tell the rules apart", wrong.stream)
	}
	from := log.Extent().Next
	for _, payload := range []string{"second start", "third start"} {
		s := startSingle(t, log, from)
		s.execute(certificateShaped, Filler, payload)
		if want = append(want, payload); !slices.Equal(s.stream, want) {
			t.Errorf("the %s delivers %q, want %q", payload, s.stream, want)
		}
	}
}

// TestLegacyLogWithAValidDecision: a replica that executed a valid reconfiguration certificate under the legacy rule
// has left its cluster's stream. Replay delivers the updates before the certificate, and is then refused.
func TestLegacyLogWithAValidDecision(t *testing.T) {
	t.Parallel()
	log := storagetest.InMemory(t)
	old := startSingle(t, log, 0)
	old.legacy = true
	old.execute("first", "decided", "lost")
	shared, l := singleShared(t)
	l.Log = &Log{Usable: func(uint64) bool { return false }, StandardFrom: log.Extent().Next}
	if _, err := shared.OpenLog(log, l, true); err != nil {
		t.Fatal(err)
	}
	h, err := shared.NewHost(l)
	if err != nil {
		t.Fatal(err)
	}
	h.cfg.Next = &succession{} // takes "decided" for a valid certificate
	var s single
	past := Past{Log: log, Start: l.Log.Start, Limits: shared.Wire(),
		Complete: func(m wire.Message) wire.Message { return m }}
	_, err = h.Restore(&past, func(_ *wal.Entry, out *effect.Output) error { s.collect(out); return nil })
	if !errors.Is(err, ErrMissedDecision) || !slices.Equal(s.stream, []string{"first"}) {
		t.Errorf("replay delivers %q, and ends with %v", s.stream, err)
	}
}

// TestRecordedHistoryBytesIsSafe: a log that was begun with an unsafe queues.history_bytes replays to the same stream
// with the smallest safe value.
func TestRecordedHistoryBytesIsSafe(t *testing.T) {
	t.Parallel()
	log := storagetest.InMemory(t)
	shared, l := singleShared(t)
	l.Log, l.HistoryBytes = &Log{}, 1
	if _, err := shared.OpenLog(log, l, false); err != nil {
		t.Fatal(err)
	}
	h, err := shared.NewHost(l)
	if err != nil {
		t.Fatal(err)
	}
	old := &single{alone: &alone{Host: h, t: t, log: log, now: ms}}
	want := slices.Repeat([]string{"update"}, 2*core.ViewWindow(shared.Limits()))
	if old.execute(want...); h.Core().Status().Collected == 0 {
		t.Fatal("the first run has dropped no history")
	}
	s := startSingle(t, log, 0)
	if got := s.cfg.Core.Limits.HistoryBytes; got != config.MinHistoryBytes || !slices.Equal(s.stream, want) {
		t.Errorf("the core keeps %d bytes of history, and replay delivers %d of %d updates", got, len(s.stream), len(want))
	}
}

// TestEmptyLogOfAReplicaThatHasRun: such a log is refused, and stays empty.
func TestEmptyLogOfAReplicaThatHasRun(t *testing.T) {
	t.Parallel()
	shared, l := singleShared(t)
	l.Log = &Log{}
	log := storagetest.InMemory(t)
	if _, err := shared.OpenLog(log, l, true); !errors.Is(err, ErrNoLog) || log.Extent().Next != log.Extent().First {
		t.Errorf("error %v, and the log has %+v", err, log.Extent())
	}
}

// TestLocalHasNoRules fails when Local gets a new field, so that its author considers where the field belongs.
func TestLocalHasNoRules(t *testing.T) {
	t.Parallel()
	reviewed := []string{"Self", "Timing", "Pacing", "EagerBytes", "PendingBytes", "HistoryBytes", "Wall", "Seed",
		"Check", "Log", "Changes", "Ending", "Began"}
	for field := range reflect.TypeFor[Local]().Fields() {
		if !slices.Contains(reviewed, field.Name) {
			t.Errorf("Local.%s is new. If it can change what a replica executes or accepts, it belongs in Shared and "+
				"cluster.toml; otherwise add it to this list", field.Name)
		}
	}
}
