package commandline

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/primebft/prime/follow"
)

// NoteEvery is the time between two lines that say how far something is.
const NoteEvery = 5 * time.Second

// Cause is why something was given up: the end of the context, if it has ended, else err.
func Cause(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	return err
}

// Follower is a follow.Follower, or what has one.
type Follower interface {
	Barrier(context.Context) error
	Status() follow.Status
}

// CatchUp waits until f has everything that any client was told before. Meanwhile it logs message, with how far f is
// and what it waits for.
func CatchUp(ctx context.Context, f Follower, log *slog.Logger, message string) error {
	done, note := make(chan error, 1), time.NewTicker(NoteEvery)
	defer note.Stop()
	go func() { done <- f.Barrier(ctx) }()
	for {
		select {
		case err := <-done:
			return err
		case <-note.C:
		}
		s := f.Status()
		about := []any{"ordinal", s.Applied}
		if s.Blocks > 0 {
			about = append(about, "checkpoint", fmt.Sprintf("%d %%", 100*s.Fetched/s.Blocks))
		}
		down := 0
		for _, r := range s.Replicas {
			if !r.Connected {
				down++
				about = append(about, fmt.Sprintf("r%d", r.ID), r.Why)
			}
		}
		if n, spare := len(s.Replicas), s.Cluster.F+s.Cluster.K; down > spare {
			log.Warn(fmt.Sprintf("%s, but reaches no quorum: %d of %d replicas are connected, and %d are needed", message,
				n-down, n, n-spare), about...)
			continue
		}
		log.Info(message, about...)
	}
}
