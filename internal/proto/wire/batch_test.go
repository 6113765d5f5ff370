package wire

import (
	"math"
	"reflect"
	"slices"
	"testing"
)

func batching(n int) Limits {
	l := offering(n)
	l.SignedUpdates, l.Batches, l.UpdateBytes = true, true, 1000
	return l
}

func sampleBatch(first uint64, payloads ...int) (b Batch) {
	for i, size := range payloads {
		b = append(b, Update{Client: ClientID{7}, Seq: first + uint64(i), Payload: slices.Repeat([]byte{byte(i)}, size)})
	}
	b[0].Sig = Signature{9}
	return b
}

func requestOf(batches ...Batch) *Envelope {
	return (&sampler{n: 4}).seal(1, 1, &PreorderRequest{Seq: 1, Updates: slices.Concat(batches...)})
}

// TestBatchBoundaries: neighbours stay apart even with consecutive numbers and equal signatures, which a key of small
// order can produce. A batch is charged for each member and for one signature.
func TestBatchBoundaries(t *testing.T) {
	t.Parallel()
	want := []Batch{{{}}, sampleBatch(1, 5, 6, 7), sampleBatch(4, 8), sampleBatch(5, 300, 400)}
	sent := requestOf(want...)
	received, err := batching(4).Decode(sent.Raw)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range []*Envelope{sent, received} {
		m := e.Msg.(*PreorderRequest)
		var got []Batch
		for _, b := range Batches(m.Updates) {
			got = append(got, b)
		}
		cost := OriginRates{Bytes: 1e9}.Cost(m)
		if !reflect.DeepEqual(got, want) || m.Checks() != 3 || cost != 726+7*updateCharge+3*64 {
			t.Errorf("%d signatures, cost %d, batches %v", m.Checks(), cost, got)
		}
	}
	earlier := batching(4)
	earlier.Batches = false
	if _, err := earlier.Decode(sent.Raw); err == nil {
		t.Error("a cluster without batches accepts one")
	}
}

func TestMalformedBatches(t *testing.T) {
	t.Parallel()
	const first = lengthSize + headerSize + requestSize
	const second = first + updateSize + len(Signature{})
	set := func(raw []byte, at int, to ...byte) []byte {
		copy(raw[at:], to)
		return raw
	}
	pair := func(seq uint64) []byte { return requestOf(sampleBatch(seq, 0, 0)).Raw }
	for name, raw := range map[string][]byte{
		"another client":        set(pair(1), second, 8),
		"gap":                   set(pair(1), second+32, 3),
		"overflow":              set(set(pair(math.MaxUint64-1), first+32, 0xff), second+32, make([]byte, 8)...),
		"no first member":       set(pair(1), first+updateSize-1, 0x80),
		"zero signature":        set(pair(1), first+updateSize, 0),
		"transfer point inside": set(pair(1), second, make([]byte, 40)...),
		"too large":             requestOf(sampleBatch(1, 500, 501-memberBytes)).Raw,
	} {
		if checkDecoded(t, batching(4), raw) {
			t.Errorf("%s: accepted", name)
		}
	}
	for _, raw := range [][]byte{pair(1), pair(math.MaxUint64 - 1), requestOf(sampleBatch(1, 500, 500-memberBytes)).Raw} {
		if !checkDecoded(t, batching(4), raw) {
			t.Errorf("refused: %x", raw)
		}
	}
}

// FuzzBatches is FuzzDecode for a cluster with signed batches.
func FuzzBatches(f *testing.F) {
	f.Add(requestOf(sampleBatch(1, 0, 1)).Raw)
	f.Add(requestOf(Batch{{}}, sampleBatch(1, 5, 0, 7), sampleBatch(4, 8), sampleBatch(5, 1, 2)).Raw)
	f.Fuzz(func(t *testing.T, raw []byte) { checkDecoded(t, batching(4), raw) })
}
