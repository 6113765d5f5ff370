package seal

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
)

// end is one end of a link that sends what it knows of the other's packets: when the newest that it has opened was sealed.
type end struct {
	s      *Sealer
	o      *Opener
	newest clock.Instant
}

func (e *end) send(now clock.Instant) []byte {
	body := binary.LittleEndian.AppendUint64(nil, uint64(now))
	return e.s.Seal(now, nil, binary.LittleEndian.AppendUint64(body, uint64(e.newest)))
}

func (e *end) take(now clock.Instant, packet []byte) error {
	body, err := e.o.Open(now, nil, packet)
	if err == nil {
		e.newest = clock.Instant(binary.LittleEndian.Uint64(body))
		e.s.Arrived(clock.Instant(binary.LittleEndian.Uint64(body[8:])))
	}
	return err
}

// TestOutages: whatever silence, loss and changes of keys two ends have gone through, together or one way only, the first packet that
// gets through afterwards is opened.
func TestOutages(t *testing.T) {
	t.Parallel()
	for seed := range uint64(20) {
		outages(t, seed)
	}
}

func outages(t *testing.T, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 19))
	exported := make([]byte, SecretSize)
	var ends [2]*end
	for i := range ends {
		s, o := New(0, exported, Lane{Class: wire.Timely}, i+1, 2-i)
		ends[i] = &end{s: s, o: o}
	}
	now, story := clock.Instant(0), ""
	for range 12 {
		lost := [2]float64{rng.Float64(), rng.Float64()}
		for i := range lost {
			if rng.IntN(2) == 0 {
				lost[i] = 1
			}
		}
		away := time.Duration(rng.ExpFloat64() * float64(5*time.Hour))
		story += fmt.Sprintf("\n%v: %.2f and %.2f are lost", away, lost[0], lost[1])
		for until := now.Add(away); now < until; now = now.Add(20 * time.Second) {
			for i, e := range ends {
				if packet := e.send(now); rng.Float64() >= lost[i] {
					if err := ends[1-i].take(now, packet); err != nil {
						t.Fatalf("seed %d: after %v: end %d: %v%s", seed, now.Sub(0), 1-i, err, story)
					}
				}
			}
		}
		for i, e := range ends {
			if err := ends[1-i].take(now, e.send(now)); err != nil {
				t.Fatalf("seed %d: end %d does not understand the other after%s\n%v", seed, 1-i, story, err)
			}
		}
	}
}

// TestKeysStillChange: two ends that hear each other change their keys every hour, and neither is ahead of the other.
func TestKeysStillChange(t *testing.T) {
	t.Parallel()
	s, o := pair(1, wire.Timely)
	for now := clock.Instant(0); now < clock.Instant(24*time.Hour); now = now.Add(time.Second) {
		if _, err := o.Open(now, nil, s.Seal(now, nil, []byte("x"))); err != nil {
			t.Fatal(err)
		}
		s.Arrived(now)
	}
	if s.keys.phase != 23 || o.current.phase != 23 {
		t.Errorf("after a day the keys have changed %d times, and %d times at the other end", s.keys.phase, o.current.phase)
	}
}
