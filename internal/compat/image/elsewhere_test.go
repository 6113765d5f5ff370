package image

import (
	"bytes"
	"errors"
	"testing"

	"github.com/primebft/prime/internal/proto/wire"
)

// records is a log by the numbers of its records.
type records map[uint64][]byte

func (r records) read(from uint64, each func(uint64, []byte) bool) error {
	for number := from; r[number] != nil; number++ {
		if !each(number, r[number]) {
			return nil
		}
	}
	return errors.New("the log ends")
}

// shortened is an image that names two of its messages, with the log that these are in, and the same image with all.
func shortened(t testing.TB) (log records, short, whole []byte) {
	l, err := Of[everything](1)
	if err != nil {
		t.Fatal(err)
	}
	v := full()
	v.chain = nil
	i, err := l.Take(v)
	if err != nil {
		t.Fatal(err)
	}
	whole = i.Append(nil)
	before := i.Size()
	one, other := v.signed.Raw, v.nested[1][1].Raw
	log = records{7: append([]byte("before"), other...), 8: []byte("between"), 9: append(bytes.Clone(one), "behind"...)}
	i.Refer(func(e *wire.Envelope) (Place, bool) {
		switch e {
		case v.signed:
			return Place{Record: 9, Length: len(one)}, true
		case v.nested[1][1]:
			return Place{Record: 7, At: len("before"), Length: len(other)}, true
		}
		return Place{}, false
	})
	if got := before - i.Size(); got != len(one)+len(other) {
		t.Errorf("the image is %d bytes shorter, want %d", got, len(one)+len(other))
	}
	return log, i.Append(nil), whole
}

// TestNamedMessages: an image that names messages is, with the log that they are in, the one that has them.
func TestNamedMessages(t *testing.T) {
	t.Parallel()
	log, short, whole := shortened(t)
	if got, err := Whole(short, 1000, log.read); err != nil || !bytes.Equal(got, whole) {
		t.Errorf("%v, %x\nwant %x", err, got, whole)
	}
	if got, err := Whole(whole, 0, nil); err != nil || !bytes.Equal(got, whole) {
		t.Errorf("an image that names nothing is another one: %v", err)
	}
	if _, err := Whole(short, 100, log.read); !errors.Is(err, errBad) {
		t.Errorf("more is named than a log has: %v", err)
	}
	for number := range log {
		cut := records{7: log[7], 8: log[8], 9: log[9]}
		if cut[number] = cut[number][:1]; number == 8 {
			delete(cut, 8)
		}
		if _, err := Whole(short, 1000, cut.read); err == nil {
			t.Errorf("nobody misses what was in record %d", number)
		}
	}
}

// FuzzWhole: any bytes are an image or none, and take no more memory than they and the log have.
func FuzzWhole(f *testing.F) {
	log, short, whole := shortened(f)
	f.Add(short)
	f.Add(whole)
	f.Fuzz(func(t *testing.T, b []byte) {
		if got, err := Whole(b, 1000, log.read); err == nil && len(got) > len(b)+1000 {
			t.Errorf("%d bytes of %d", len(got), len(b))
		}
	})
}
