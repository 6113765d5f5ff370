package schedule

import (
	"testing"
	"time"

	"github.com/primebft/prime/transport"
)

func TestAgesAreThoseOfTheOldestFrames(t *testing.T) {
	t.Parallel()
	s := New(Options{Sources: 2, BudgetBytes: 1000})
	s.Push(10, transport.Frame{Class: transport.Bounded, Source: 2, Yields: true, Bytes: []byte{1}})
	s.Push(20, transport.Frame{Class: transport.Bounded, Source: 1, Bytes: []byte{2}})
	s.Push(30, transport.Frame{Class: transport.Recon, Source: 1, Bytes: []byte{3}})
	for _, bounded := range []time.Duration{90, 80} {
		if got, want := s.Ages(100), [...]time.Duration{0, bounded, 70, 0}; got != want {
			t.Errorf("the ages are %v, want %v", got, want)
		}
		s.Expire(transport.Bounded, 15)
	}
}
