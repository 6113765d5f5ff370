package admin

import (
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/sys/preauth"
)

const (
	// patience is how long a replica may take to say how it is: a scrape is given up after ten seconds.
	patience = 5 * time.Second
	// fresh is how long an answer holds, so that many who ask cost a replica no more than ten answers a second.
	fresh = 100 * time.Millisecond
)

// source asks a replica how it is, once for all who want to know at the same time.
type source struct {
	replica Replica
	machine fs.FS         // root folder of the machine, where limits are read
	callers *preauth.List // the connections of Serve; nil in another server
	// patience is how long the replica may take to answer.
	patience time.Duration

	mu       sync.Mutex
	asked    *question // the last one
	answered time.Time // when it was answered; zero while it is not
}

func newSource(r Replica) *source {
	return &source{replica: r, machine: os.DirFS("/"), patience: patience}
}

// question is one call of Status.
type question struct {
	done   chan struct{} // closed when status is there
	status prime.Status
}

// status is how the replica is, or that it does not say.
func (s *source) status() (prime.Status, error) {
	q := s.ask()
	late := time.NewTimer(s.patience)
	defer late.Stop()
	select {
	case <-q.done:
		return q.status, nil
	case <-late.C:
		return prime.Status{}, fmt.Errorf("the replica has not answered for %s", s.patience)
	}
}

// ask returns a question that is under way or has just been answered, or asks a new one.
func (s *source) ask() *question {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.asked != nil && (s.answered.IsZero() || time.Since(s.answered) < fresh) {
		return s.asked
	}
	q := &question{done: make(chan struct{})}
	s.asked, s.answered = q, time.Time{}
	go func() {
		q.status = withoutPanics(s.replica.Status())
		if s.callers != nil {
			q.status.Connections = append(slices.Clip(q.status.Connections), s.callers.Usage("admin"))
		}
		s.mu.Lock()
		s.answered = time.Now()
		s.mu.Unlock()
		close(q.done)
	}()
	return q
}

// hidePanic removes the text of an application's panic, which can quote a payload: callers are not authenticated.
func hidePanic(text string) string {
	if before, _, found := strings.Cut(text, "panicked: "); found {
		return before + "panicked; see the log"
	}
	return text
}

// withoutPanics applies hidePanic to a copy of the status.
func withoutPanics(s prime.Status) prime.Status {
	s.State = hidePanic(s.State)
	s.Health.Reasons, s.Troubles = slices.Clone(s.Health.Reasons), slices.Clone(s.Troubles)
	for i, reason := range s.Health.Reasons {
		s.Health.Reasons[i] = hidePanic(reason)
	}
	for i, t := range s.Troubles {
		s.Troubles[i].Text = hidePanic(t.Text)
	}
	return s
}
