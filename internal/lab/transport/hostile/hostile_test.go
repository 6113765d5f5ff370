package hostile

import (
	"bytes"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/transport"
)

// list is a node with frames for one neighbour.
type list struct{ frames [][]byte }

func (l *list) Waits(peer int, _ transport.Class) bool { return peer == 2 && len(l.frames) > 0 }

func (l *list) Next(peer int, _ transport.Class) []byte {
	if !l.Waits(peer, wire.Timely) {
		return nil
	}
	b := l.frames[0]
	l.frames = l.frames[1:]
	return b
}

// TestBehaviours: what a neighbour gets of ten frames, at once and later.
func TestBehaviours(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]struct{ now, later int }{
		"": {10, 0}, "black-hole": {0, 0}, "delay=400ms": {0, 10}, "drop=1": {0, 0}, "drop=timely": {0,
			0}, "replay": {20, 10},
		"corrupt": {10, 0}, "lie": {10, 0}, "flood=1e6": {10, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			node, roused := &list{}, atomic.Int64{}
			for i := range 10 {
				node.frames = append(node.frames, bytes.Repeat([]byte{byte(i)}, 9))
			}
			all := slices.Clone(node.frames)
			l := New(1, node, func(int) { roused.Add(1) })
			if name != "" {
				b, err := Parse(name, 1)
				if err != nil {
					t.Fatal(err)
				}
				l.Behave(b)
			}
			take := func() (got [][]byte) {
				for l.Waits(2, wire.Timely) {
					if b := l.Next(2, wire.Timely); b != nil {
						got = append(got, b)
					}
				}
				return got
			}
			now := take()
			<-time.After(2 * time.Second) // of the bubble
			later := take()
			if len(now) != want.now || len(later) != want.later || int(roused.Load()) != want.later {
				t.Errorf("%s: %d frames at once and %d later, want %+v", name, len(now), len(later), want)
			}
			known := func(b []byte) bool {
				return slices.ContainsFunc(all,
					func(o []byte) bool { return bytes.Equal(o, b) })
			}
			if name == "corrupt" == slices.ContainsFunc(append(now, later...), known) &&
				want.now+want.later > 0 {
				t.Errorf("%s: %x", name, now)
			}
		})
	}
}

// TestParse: who writes something else is told what there is.
func TestParse(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"", "sleep", "drop", "drop=0", "drop=2", "drop=NaN", "delay=x",
		"delay=-1s", "flood=1", "replay=2"} {
		if _, err := Parse(text, 1); err == nil || !strings.Contains(err.Error(), "black-hole") {
			t.Errorf("%q: %v", text, err)
		}
	}
	if b, err := Parse("truncate", 1); err != nil || len(b.Sends(Frame{Bytes: []byte("hello")})[0].Bytes) > 4 {
		t.Error("it is not cut off", err)
	}
}
