package delivery

import (
	"bytes"
	"runtime"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/history"
	"github.com/primebft/prime/internal/core/effect"
)

// overwritingStepper runs an application without snapshots that overwrites every payload that it is given.
func overwritingStepper() *stepper {
	return newStepper(app.Func(func(r app.Record) []byte { clear(r.Payload); return nil }), func(o *Options) {
		o.Rules = 6
	}).roomy()
}

// The recent records use the stream's memory, and an application that modifies its batches does not change them.
func TestRecentRecordsShareStream(t *testing.T) {
	const ordinals, updates, size = 128, 4, 16 << 10
	s := overwritingStepper()
	for o := uint64(1); o <= ordinals; o++ {
		s.executed = append(s.executed, *delivery(o, updates, size))
	}
	s.RecordStep()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	s.settle()
	runtime.ReadMemStats(&after)
	if got := after.TotalAlloc - before.TotalAlloc; got > ordinals*updates*size/2 {
		t.Errorf("delivering %d bytes of payloads allocated %d bytes, want at most half", ordinals*updates*size, got)
	}
	s.executed = append(s.executed, effect.Delivery{Ordinal: ordinals + 1, State: &effect.State{Ordinal: ordinals + 1}})
	s.settle()
	made := s.made[ordinals+1]
	data, _ := made.Open()
	if sum, err := history.Sum(data, ordinals+1); err != nil || sum != made.Due.Digest {
		t.Errorf("the checkpoint's records have digest %x, want %x (error: %v)", sum, made.Due.Digest, err)
	}
}

// After an ordinal that exceeds the window, the window names that ordinal's record count, however turns are batched.
func TestRecentRecordsAfterOversizedOrdinal(t *testing.T) {
	for _, oneTurn := range []bool{false, true} {
		s := overwritingStepper()
		s.adapter.recent = history.NewWindow(1000)
		s.executed = append(s.executed, *delivery(1, 3, 1000))
		if !oneTurn {
			s.settle()
		}
		s.executed = append(s.executed, *delivery(2, 1, 10))
		s.settle()
		var b bytes.Buffer
		_, _ = s.adapter.recent.Snapshot().WriteTo(&b)
		r := history.NewReader(&b)
		if _, err := r.Batch(app.Position{}, 1, 1); err != nil || r.Before() != 3 {
			t.Errorf("one turn %t: before is %d, want 3 (error: %v)", oneTurn, r.Before(), err)
		}
	}
}
