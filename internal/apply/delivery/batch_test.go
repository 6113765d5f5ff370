package delivery

import (
	"bytes"
	"runtime"
	"slices"
	"testing"
	"time"
	"weak"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/proto/wire"
)

// batchCounter records the sizes of its batches, and returns the same result for each record.
type batchCounter struct {
	result []byte
	sizes  []int
}

func (b *batchCounter) Deliver(batch []app.Record) [][]byte {
	b.sizes = append(b.sizes, len(batch))
	return slices.Repeat([][]byte{b.result}, len(batch))
}

func TestBatchSizes(t *testing.T) {
	t.Parallel()
	const started, now = time.Second, 2 * time.Second
	for name, c := range map[string]struct {
		ordered        time.Duration
		result         int
		ordinals, want []int // in records
	}{
		"replay":        {started, 0, []int{64, 64, 100, 29, 300, 1}, []int{128, 100, 29, 300, 1}},
		"clock behind":  {now + time.Minute, 0, []int{100, 100}, []int{100, 100}},
		"live":          {now, 0, []int{1000, 24, 100, 100}, []int{1024, 200}},
		"large results": {now, reply.MaxResult + 1, []int{1000, 100, 100}, []int{1000, 100, 100}},
	} {
		var clock ManualClock
		clock.Advance(started)
		inReplica := &batchCounter{result: make([]byte, c.result)}
		s := newStepper(inReplica, func(o *Options) {
			o.Clock, o.OwnClient[1] = &clock, 1 // the client of none of the updates
		}).roomy()
		inFollower := &batchCounter{result: inReplica.result}
		f := followerOf(t, inFollower)
		f.o.Clock = &clock
		f.beginReplay()
		clock.Advance(now)
		var all []app.Record
		for i, updates := range c.ordinals {
			d := delivery(uint64(i+1), updates, 1)
			d.Time = int64(c.ordered)
			s.executed, all = append(s.executed, *d), append(all, s.records.newEntry(d).records...)
		}
		s.settle()
		_, err := f.Deliver(all, 0)
		if err != nil || !slices.Equal(inReplica.sizes, c.want) || !slices.Equal(inFollower.sizes, c.want) {
			t.Errorf("%s: replica %v, follower %v, error %v; want %v", name, inReplica.sizes, inFollower.sizes, err, c.want)
		}
	}
}

func TestHistoryIsReplayedInSmallBatches(t *testing.T) {
	t.Parallel()
	all, history := records(t)
	a := &batchCounter{}
	err := newStepper(a, nil).give(checkpointAt(all[len(all)-1].Position(), History, opener(history.Bytes())))
	if err != nil || slices.Max(a.sizes) != 128 {
		t.Errorf("batches %v, error %v", a.sizes, err)
	}
}

func TestBacklogAfterACheckpointIsAReplay(t *testing.T) {
	t.Parallel()
	a := &batchCounter{}
	s := newStepper(a, nil).roomy()
	s.execute(1, 200)
	s.clock.Advance(time.Second)
	err := s.give(checkpointAt(app.Position{}, Nothing, nil))
	s.settle()
	if err != nil || !slices.Equal(a.sizes, []int{128, 72}) {
		t.Errorf("batches %v, error %v", a.sizes, err)
	}
}

func TestBacklogAfterAPauseIsAReplay(t *testing.T) {
	t.Parallel()
	a := &batchCounter{}
	s := newStepper(a, nil).roomy()
	s.execute(1, 200)
	s.settle()
	s.clock.Advance(time.Minute)
	s.execute(201, 500)
	s.settle()
	for ordinal := range uint64(2) {
		live := delivery(501+ordinal, 100, 1)
		live.Time = s.clock.UnixNano() + 1
		s.executed = append(s.executed, *live)
	}
	s.settle()
	if want := []int{200, 128, 128, 44, 200}; !slices.Equal(a.sizes, want) {
		t.Errorf("batches %v, want %v", a.sizes, want)
	}
}

// publish stores results under the numbers from 0.
func (s *stepper) publish(client [32]byte, results ...[]byte) {
	var batch []app.Record
	for i := range results {
		batch = append(batch, app.Record{Origin: 1, Client: client, Seq: uint64(i)})
	}
	s.replies = s.reply(s.replies[:0], batch, results, nil)
}

func TestOversizedResult(t *testing.T) {
	t.Parallel()
	own, other := [32]byte{1}, [32]byte{2}
	s := newStepper(&batchCounter{}, func(o *Options) { o.OwnClient = own })
	stored := func(client [32]byte, seq uint64) []byte {
		r, _ := s.o.Replies.Get(reply.Key{Client: client, Seq: seq})
		return r.Result
	}
	large := bytes.Repeat([]byte("x"), 2*reply.MaxResult)
	s.publish(other, []byte("small"), large)
	if string(stored(other, 0)) != "small" || !reply.IsTooLarge(stored(other, 1)) {
		t.Error("a result that no client can get has evicted another")
	}
	s.publish(own, large)
	if !bytes.Equal(stored(own, 0), large) {
		t.Error("the replica's own client does not get the whole result")
	}
}

func TestEvictedResultIsFreed(t *testing.T) {
	t.Parallel()
	for _, size := range []int{16 << 10, 64 << 10} {
		s, client := newStepper(&batchCounter{}, nil), [32]byte{1}
		var first weak.Pointer[byte]
		s.o.Replies.Follow(client, func(r reply.Reply) {
			if r.Seq == 0 {
				first = weak.Make(&r.Result[0])
			}
		})
		s.publish(client, slices.Repeat([][]byte{make([]byte, size)}, (1280<<10)/size)...) // the store holds under 1 MiB
		runtime.GC()
		if first == (weak.Pointer[byte]{}) || first.Value() != nil {
			t.Errorf("the stored results of a batch keep its evicted results of %d bytes in memory", size)
		}
		runtime.KeepAlive(s)
	}
}

// A payload is not hashed again if the verifier has kept its digest. The planted digests show which one a reply has.
func TestKnownSumsAreReused(t *testing.T) {
	t.Parallel()
	s, want := newStepper(&batchCounter{}, nil).roomy(), map[reply.Key]wire.Digest{}
	for ordinal := uint64(1); ordinal <= 5; ordinal++ {
		d := delivery(ordinal, 3, 100)
		for i := range d.Updates {
			u := &d.Updates[i]
			u.Seq = 10*ordinal + uint64(i)
			sum := reply.Sum(u.Payload)
			if ordinal%2 == 0 && i == 1 {
				sum = wire.Digest{byte(ordinal)}
				u.Sum = &sum
			}
			want[reply.Key{Client: u.Client, Seq: u.Seq}] = sum
		}
		s.executed = append(s.executed, *d)
	}
	s.settle()
	for key, sum := range want {
		if r, _ := s.o.Replies.Get(key); r.Payload != sum {
			t.Errorf("update %d has the digest %x, want %x", key.Seq, r.Payload, sum)
		}
	}
}
