package delivery

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// delivery is an ordinal with so many updates of so many bytes each.
func delivery(ordinal uint64, updates, size int) *effect.Delivery {
	d := &effect.Delivery{Ordinal: ordinal, Time: int64(ordinal) * 1000}
	for i := range updates {
		payload := make([]byte, size)
		for j := range payload {
			payload[j] = byte(int(ordinal) + i + j)
		}
		d.Updates = append(d.Updates, wire.Update{Client: wire.ClientID{byte(i + 1)}, Seq: ordinal, Payload: payload})
		d.Origins = append(d.Origins, group.FromIndex(i%4))
	}
	return d
}

// TestRecordsFields: a delivery becomes records that an application can check to be complete.
func TestRecordsFields(t *testing.T) {
	t.Parallel()
	r := NewRecords(1, 7, 1<<20, 1<<20)
	d := delivery(1, 3, 5)
	r.append(d)
	r.append(delivery(2, 0, 0))
	got, err := r.Next(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	if len(got) != 4 {
		t.Fatalf("%d records, want 3 and a no-op", len(got))
	}
	for i, rec := range got[:3] {
		want := app.Record{Epoch: 7, Ordinal: 1, Index: uint32(i + 1), Total: 3, Origin: i + 1, Client: d.Updates[i].Client,
			Seq: 1, Time: 1000, Payload: d.Updates[i].Payload}
		if fmt.Sprint(rec) != fmt.Sprint(want) {
			t.Errorf("record %d is %v, want %v", i, rec, want)
		}
	}
	want := app.Record{Epoch: 7, Ordinal: 2, Index: 1, Total: 1, Time: 2000}
	if !got[3].NoOp() || fmt.Sprint(got[3]) != fmt.Sprint(want) {
		t.Errorf("no-op is %v, want %v", got[3], want)
	}
	var chain app.Chain
	for _, rec := range got {
		chain.Add(rec)
	}
	if p := r.Position(); p.Digest != chain.Sum || p.Ordinal != 2 || p.Count != 4 {
		t.Errorf("position %+v, want ordinal 2, 4 records, digest %x", p, chain.Sum)
	}
	d.Updates[0].Payload[0] ^= 0xff // the message that the update came in is no longer needed
	if got[0].Payload[0] == d.Updates[0].Payload[0] {
		t.Error("records share memory with the message")
	}
}

// TestRecordsBudget: memory is bounded whatever arrives, and asking for what is gone names the oldest.
func TestRecordsBudget(t *testing.T) {
	t.Parallel()
	const keep = 10_000
	s := newStepper(&gauge{}, nil)
	r := s.records
	r.Keep(keep, 1<<20)
	for o := uint64(1); o <= 1000; o++ {
		r.append(delivery(o, int(o%5), 100))
		s.settle()
		if r.bytes > keep {
			t.Fatalf("ordinal %d: %d bytes held, budget %d", o, r.bytes, keep)
		}
	}
	oldest := r.Oldest()
	if oldest < 900 || oldest > 1000 {
		t.Errorf("oldest held is %d", oldest)
	}
	_, err := r.Next(t.Context(), 5)
	if !errors.Is(err, ErrRecordsGone) || !strings.Contains(err.Error(), fmt.Sprint("oldest held is ", oldest)) {
		t.Errorf("%v, want ErrRecordsGone naming %d", err, oldest)
	}
	next := oldest
	for next <= 1000 {
		got, err := r.Next(t.Context(), next)
		if err != nil {
			t.Fatal(err)
		}
		for i, rec := range got {
			if i > 0 && rec.Index == 1 {
				next++
			}
			if rec.Ordinal != next {
				t.Fatalf("record of ordinal %d, want %d", rec.Ordinal, next)
			}
		}
		next++
	}
	if _, ok := r.DigestAt(oldest - 1); ok {
		t.Error("a digest of an ordinal that is gone")
	}
	if d, ok := r.DigestAt(1000); !ok || d != r.Position().Digest {
		t.Error("digest at the last ordinal is not that of the position")
	}
}

// TestRecordsWait: a watcher waits for what is not there yet, and is woken by records, its context, and the end.
func TestRecordsWait(t *testing.T) {
	t.Parallel()
	r := NewRecords(1, 1, 1<<20, 1<<20)
	r.append(delivery(1, 1, 1))
	type outcome struct {
		records []app.Record
		err     error
	}
	next := func(ctx context.Context, from uint64) <-chan outcome {
		c := make(chan outcome, 1)
		go func() {
			got, err := r.Next(ctx, from)
			c <- outcome{got, err}
		}()
		return c
	}
	third := next(t.Context(), 3)
	r.append(delivery(2, 1, 1))
	r.append(delivery(3, 2, 1))
	if o := <-third; o.err != nil || len(o.records) != 2 || o.records[0].Ordinal != 3 {
		t.Errorf("%v, want the two records of ordinal 3", o)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancelled := next(ctx, 0)
	cancel()
	if o := <-cancelled; !errors.Is(o.err, context.Canceled) {
		t.Errorf("%v, want the context's error", o.err)
	}
	ended := next(t.Context(), 4)
	r.Close()
	if o := <-ended; !errors.Is(o.err, ErrClosed) {
		t.Errorf("%v, want ErrClosed", o.err)
	}
	if o := <-next(t.Context(), 3); o.err != nil || len(o.records) != 2 {
		t.Errorf("%v: what is held can be read after the end", o)
	}
}

// TestRecordsBehind: an application that does not keep up gets what was kept for it, then no more, and watchers go on.
func TestRecordsBehind(t *testing.T) {
	t.Parallel()
	const limit = 20_000
	next := uint64(1)
	s := newStepper(app.Func(func(r app.Record) []byte {
		if r.Ordinal != next {
			t.Errorf("the application got ordinal %d, want %d", r.Ordinal, next)
		}
		next++
		return nil
	}), nil)
	s.records.Keep(1000, limit)
	size := Weigh(delivery(1, 1, 100))
	last := uint64(2*limit/size + 1) // more than it could continue with, but its backlog is still held
	s.execute(1, last)
	b := s.Standing()
	if b.State != Behind || b.MissedFrom < 2 || b.Missed != last+1-b.MissedFrom || b.Bytes > limit {
		t.Fatalf("backlog %+v", b)
	}
	if s.settle(); next != b.MissedFrom {
		t.Errorf("the application got up to %d, want %d", next-1, b.MissedFrom-1)
	}
	if s.records.Held() > limit { // as much as it can take after a checkpoint
		t.Errorf("%d bytes held when the application has taken what it gets", s.records.Held())
	}
	if got, err := s.records.Next(t.Context(), last); err != nil || got[0].Ordinal != last {
		t.Errorf("watcher: %v, %v", got, err)
	}
	if b := s.Standing(); b.Bytes != 0 {
		t.Errorf("%d bytes of backlog left", b.Bytes)
	}
}

// TestRecordsGiveUp: after an application has failed nothing is kept for it, and what it missed is counted.
func TestRecordsGiveUp(t *testing.T) {
	t.Parallel()
	a := &hooked{delivers: func([]app.Record) {}}
	s := newStepper(a, nil)
	r := s.records
	r.Keep(1000, 1<<20)
	for o := uint64(1); o <= 50; o++ {
		r.append(delivery(o, 2, 100))
		if o == 10 {
			s.settle()
		}
	}
	a.delivers = func([]app.Record) { panic("a bug") }
	s.settle()
	if b := s.Standing(); b.State != Failed || b.Bytes != 0 || b.Missed != 80 {
		t.Errorf("backlog %+v, want nothing kept and 80 records missed", b)
	}
	a.delivers = func([]app.Record) { t.Error("a failed application is given records") }
	r.append(delivery(51, 2, 100))
	s.settle()
	if b := s.Standing(); b.Bytes != 0 || b.Missed != 82 || r.Held() > 1000 {
		t.Errorf("backlog %+v with %d bytes held, want 82 records missed", b, r.Held())
	}
}

// TestRecordsBatch: a backlog is handed over many ordinals at a time, whole ordinals only, with what took no effect.
func TestRecordsBatch(t *testing.T) {
	t.Parallel()
	s := newStepper(&gauge{}, nil).roomy()
	for o := uint64(1); o <= 100; o++ {
		d := delivery(o, 100, 1)
		d.Dropped = []effect.Refusal{{Seq: o, Why: effect.Duplicate}}
		s.records.append(d)
	}
	ordinals, records := uint64(0), 0
	for records < 10_000 {
		ok := s.Step() == Advanced
		batch, dropped := s.turn.batch, s.turn.dropped
		if !ok || len(batch) > batchRecords || len(batch)%100 != 0 || len(batch) < 200 {
			t.Fatalf("a batch of %d records", len(batch))
		}
		if len(dropped) != len(batch)/100 || dropped[0].Seq != ordinals+1 {
			t.Fatalf("%d updates without effect, from %d on", len(dropped), dropped[0].Seq)
		}
		records += len(batch)
		ordinals += uint64(len(batch) / 100)
	}
}

// TestRecordsShared: what the application does with its batch does not reach watchers.
func TestRecordsShared(t *testing.T) {
	t.Parallel()
	s := newStepper(&erasing{}, nil)
	r := s.records
	r.append(delivery(1, 3, 10))
	s.settle()
	if got, err := r.Next(t.Context(), 1); err != nil || got[0].Ordinal != 1 {
		t.Errorf("%v, %v", got, err)
	}
}

// TestPayloadsOfLargeRequests: the stream has no second copy of a large request, keeps no small one alive, and counts
// what it keeps.
func TestPayloadsOfLargeRequests(t *testing.T) {
	t.Parallel()
	same := func(a, b []byte) bool { return &a[0] == &b[0] }
	for _, c := range []struct {
		name          string
		size, request int
		shares        bool
	}{
		{"a large request", 300, 60 * 344, true},
		{"a small one", 100, 60 * 144, false},
		{"one that is mostly something else", 300, 60 * 1000, false},
		{"one of which nobody says how large it is", 300, 0, false},
	} {
		r := NewRecords(1, 1, 1<<20, 1<<20)
		d := delivery(1, 63, c.size)
		d.Packs = []effect.Pack{{Updates: 60, Bytes: c.request}} // the last three are of a request that is not named
		r.append(d)
		got, err := r.Next(t.Context(), 1)
		if err != nil {
			t.Fatal(err)
		}
		if same(got[7].Payload, d.Updates[7].Payload) != c.shares || same(got[62].Payload, d.Updates[62].Payload) {
			t.Errorf("%s: whether its payloads are shared is not %v, or others are", c.name, c.shares)
		}
		payloads := 60 * c.size
		if c.shares {
			payloads = c.request
		}
		if want := entryBytes + 63*recordBytes + payloads + 3*c.size; r.bytes != want {
			t.Errorf("%s: it counts %d bytes, want %d", c.name, r.bytes, want)
		}
	}
}

// scribbler is an application that changes what it is given.
type scribbler struct{ got chan string }

// Deliver implements app.Application.
func (s scribbler) Deliver(batch []app.Record) [][]byte {
	for i := range batch {
		s.got <- string(batch[i].Payload)
		clear(batch[i].Payload)
	}
	return make([][]byte, len(batch))
}

// TestApplicationChangesPayloads: what an application does to its payloads changes neither the stream nor the requests
// that this replica still shows to others.
func TestApplicationChangesPayloads(t *testing.T) {
	t.Parallel()
	s := scribbler{make(chan string, 100)}
	d := newStepper(s, nil).roomy()
	r := d.records
	first := delivery(1, 60, 300)
	first.Packs = []effect.Pack{{Updates: 60, Bytes: 60 * 344}}
	want := string(first.Updates[59].Payload)
	r.append(first)
	d.settle()
	for range 59 {
		<-s.got
	}
	if got := <-s.got; got != want {
		t.Errorf("the application is given another payload than was ordered")
	}
	if got, err := r.Next(t.Context(), 1); err != nil || string(got[59].Payload) != want {
		t.Errorf("the stream has another payload than was ordered; error %v", err)
	}
	if string(first.Updates[59].Payload) != want {
		t.Error("the request has changed")
	}
}
