package core

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// withInterval returns a replica with the default history and distance of checkpoints. Every update requests one.
func withInterval(t *testing.T, interval time.Duration) *Replica {
	t.Helper()
	r, err := New(Config{Self: 1, Group: group.MustNew(0, 0), Epoch: 1, Incarnations: []uint32{1}, Rules: feature.Newest,
		Timing: Timing{Retransmit: time.Second, Fetch: time.Second},
		Limits: Limits{UpdateBytes: 1, RequestBytes: 1, RequestUpdates: 1, InFlight: 1, PendingBytes: 1, Sessions: 64,
			SessionWindow: 64, OrdinalWindow: 64, History: 32768, CheckpointOrdinals: 2000, CheckpointBytes: 64 << 20,
			CheckpointTime: time.Hour, CheckpointInterval: interval}})
	if err != nil {
		t.Fatal(err)
	}
	r.CheckpointOn(func(*wire.Update) bool { return true })
	return r
}

// TestCheckpointInterval counts the checkpoints that are due in 60,000 ordinals.
func TestCheckpointInterval(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		name                  string
		interval, step        time.Duration
		bytes, requests, want int
	}{
		{"no interval", 0, time.Millisecond, 0, 0, 30},
		{"fast leader", 5 * time.Second, time.Millisecond, 0, 0, 12},
		{"ordered time stands still", 5 * time.Second, 0, 0, 0, 3},
		{"origin at its rate", 5 * time.Second, time.Millisecond, 64 << 10, 0, 29},
		{"requests", 20 * time.Second, time.Millisecond, 0, 1, 3},
	} {
		r, due := withInterval(t, x.interval), 0
		for ordinal := range uint64(60_000) {
			r.time += int64(x.step)
			r.since = progress{r.since.ordinals + 1, r.since.bytes + x.bytes}
			if r.checkpoint(&effect.Delivery{Ordinal: ordinal + 1, Updates: make([]wire.Update, x.requests)}) != nil {
				due++
			}
		}
		if due != x.want {
			t.Errorf("%s: %d checkpoints are due, want %d", x.name, due, x.want)
		}
	}
}

// A cluster that becomes idle still makes a postponed checkpoint, and so truncates its logs.
func TestPostponedCheckpointGetsABeat(t *testing.T) {
	t.Parallel()
	r := withInterval(t, 5*time.Second)
	for ordinals, want := range map[int]time.Duration{1999: time.Hour, 2000: 5 * time.Second} {
		if r.since.ordinals = ordinals; r.nextBeat(0) != clock.Instant(want) {
			t.Errorf("after %d ordinals the next beat is at %v, want %v", ordinals, r.nextBeat(0), want)
		}
	}
}

func TestTransferPointsObeyTheInterval(t *testing.T) {
	t.Parallel()
	x, effective := withInterval(t, time.Minute).transfers, 0
	for second := range int64(180) {
		if x.execute(0, 1, 2, 1+second*int64(time.Second)) {
			effective++
		}
	}
	if effective != 3 {
		t.Errorf("%d transfer points take effect in three minutes, want 3", effective)
	}
}
