package remote

import (
	"errors"
	"fmt"
	"slices"
	"testing"
)

// versioned is a ledger that notes as which version of itself it acts, and from where on.
type versioned struct {
	*ledger
	as []string
}

func (v *versioned) NewestVersion() int { return 3 }

func (v *versioned) Version(version int, from uint64) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.as = append(v.as, fmt.Sprint(version, " from ", from))
	return nil
}

// TestVersions: a process is told as which version of itself it has to act, before the first record that this is for.
// One that knows no versions works as long as the cluster has none, and is refused afterwards.
func TestVersions(t *testing.T) {
	t.Parallel()
	s, socket := start(t)
	old := make(chan error, 1)
	go func() { old <- Serve(t.Context(), socket, &ledger{t: t}, Options{}) }()
	want(t, s.Deliver(batch(1, 5)), 1, 5)
	if err := s.Version(2, 6); err != nil {
		t.Fatal(err)
	}
	given := make(chan [][]byte)
	go func() { given <- s.Deliver(batch(6, 9)) }()
	if err := <-old; !errors.Is(err, ErrVersion) {
		t.Errorf("a program without versions ends with %v", err)
	}
	v := &versioned{ledger: &ledger{t: t, last: 5}}
	serve(t, socket, v, Options{After: Position{Ordinal: 5, Index: 1}})
	want(t, <-given, 6, 9)
	if got := s.NewestVersion(); got != 3 {
		t.Errorf("the replica thinks that it knows versions up to %d", got)
	}
	if err := s.Version(3, 10); err != nil {
		t.Fatal(err)
	}
	want(t, s.Deliver(batch(10, 12)), 10, 12)
	v.mu.Lock()
	defer v.mu.Unlock()
	if !slices.Equal(v.as, []string{"2 from 6", "3 from 10"}) {
		t.Errorf("it was told %q", v.as)
	}
}
