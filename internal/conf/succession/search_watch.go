package succession

import (
	"context"
	"errors"
	"log/slog"
	"time"
)

const (
	leastPause, mostPause = 20 * time.Millisecond, 15 * time.Second // between searches that find nothing
	stuckTime             = 5 * time.Second                         // of failures before the warning
)

// Stuck warns once when a party's searches keep failing. The zero value is ready.
type Stuck struct {
	since  time.Time
	warned bool
}

// Note records the outcome of a search. log may be nil.
func (s *Stuck) Note(log *slog.Logger, err error) {
	switch {
	case err == nil || errors.Is(err, ErrCurrent):
		*s = Stuck{}
	case s.since.IsZero():
		s.since = time.Now()
	case log != nil && !s.warned && time.Since(s.since) >= stuckTime:
		s.warned = true
		log.Warn("cannot follow the cluster into its current epoch; retrying", "error", err)
	}
}

// Watch calls advance while a party's connections show that its configuration may be outdated, until ctx ends. wake
// signals that outdated may have changed. The first call is immediate. After a failure, the pause is a quarter of the
// time for which the calls have failed.
func Watch(ctx context.Context, wake <-chan struct{}, outdated func() bool, advance func(context.Context) error,
	log *slog.Logger) {
	var stuck Stuck
	for began := time.Now(); ctx.Err() == nil; {
		if !outdated() {
			select {
			case <-wake:
			case <-ctx.Done():
			}
			if began = time.Now(); !stuck.warned {
				stuck = Stuck{}
			}
			continue
		}
		err := advance(ctx)
		if ctx.Err() != nil {
			return
		}
		if stuck.Note(log, err); err == nil {
			began = time.Now()
		} else {
			sleep(ctx, min(max(time.Since(began)/4, leastPause), mostPause))
		}
	}
}
