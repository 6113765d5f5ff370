package watch

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// A deletion is small, but its previous value counts, also if that was written before the watch's start revision.
func TestStepCountsPreviousValues(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	const valueBytes, perStep = 1 << 20, stepBytes >> 20
	w, value := roomy(t), make([]byte, valueBytes)
	for i := range perStep + 2 {
		w.kv.Put(numbered(i), value, 0)
	}
	start := w.kv.Rev() + 1
	for i := range perStep + 2 {
		w.kv.DeleteRange(numbered(i), nil)
	}
	c := w.connect(fromGo...)
	c.create(&pb.WatchCreateRequest{RangeEnd: []byte("l"), StartRevision: start, PrevKv: true})
	for _, want := range []int{perStep, 2} {
		events := c.next().Events
		if len(events) != want {
			t.Fatalf("a response has %d events, want %d", len(events), want)
		}
		for i, e := range events {
			if got := len(e.PrevKv.GetValue()); got != valueBytes || e.Kv.ModRevision != start+int64(i) {
				t.Fatalf("event %d has revision %d and a previous value of %d bytes", i, e.Kv.ModRevision, got)
			}
		}
		start += int64(want)
	}
}
