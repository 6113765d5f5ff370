package checkpoints

import (
	"testing"
	"time"
)

// TestRequestPace: a reader that asks all the time gets one checkpoint in 5 s, or a fifth of the replica's time.
func TestRequestPace(t *testing.T) {
	t.Parallel()
	for takes, want := range map[time.Duration]int{0: 120, 12 * time.Second: 10} {
		var p requestPace
		begin, made := time.Unix(1, 0), 0
		for now := begin; now.Sub(begin) < 10*time.Minute; now = now.Add(100 * time.Millisecond) {
			if p.allow(now) {
				if p.allow(now) {
					t.Fatal("two requests at once")
				}
				p.written(now, now.Add(takes))
				made++
			}
		}
		if made != want {
			t.Errorf("%d checkpoints of %s in ten minutes, want %d", made, takes, want)
		}
	}
}
