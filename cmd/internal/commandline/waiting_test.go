package commandline

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
)

// stuck is a follower that reaches this many of four replicas, and never catches up.
type stuck int

func (stuck) Barrier(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func (s stuck) Status() follow.Status {
	replicas := make([]client.Status, 4)
	for i := range s {
		replicas[i].Connected = true
	}
	return follow.Status{Cluster: config.Cluster{F: 1}, Replicas: replicas}
}

func TestCatchUpNamesMissingQuorum(t *testing.T) {
	for connected, want := range map[stuck]bool{2: true, 3: false} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), NoteEvery*3/2)
			defer cancel()
			var log bytes.Buffer
			_ = CatchUp(ctx, connected, slog.New(slog.NewTextHandler(&log, nil)), "catching up")
			if strings.Contains(log.String(), "no quorum: 2 of 4 replicas are connected, and 3") != want || log.Len() == 0 {
				t.Errorf("with %d replicas: %s", connected, &log)
			}
		})
	}
}
