package verified

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/sys/chans"
)

func TestLastForced(t *testing.T) {
	// The history starts at epoch 2. The replicas do not remember epoch 3, and epoch 5 was forced.
	history := []succession.Past{{Kind: succession.Ordinary}, {}, {Kind: succession.Rotation}, {Kind: succession.Forced},
		{Kind: succession.Rotation}}
	for count, want := range []uint32{0, 0, 3, 3, 5, 5} {
		if got := lastForced(2, history[:count], slog.New(slog.DiscardHandler)); got != want {
			t.Errorf("of %d epochs, %d counts as forced, want %d", count, got, want)
		}
	}
}

func TestWhichEpochsExplainALostPosition(t *testing.T) {
	for past, want := range map[succession.Past]bool{
		{Kind: succession.Ordinary}:             false,
		{Kind: succession.Rotation}:             false,
		{Kind: succession.Forced, Rollback: 20}: false,
		{Kind: succession.Forced, Rollback: 19}: true,
		{Kind: succession.Unknown}:              false,
	} {
		if got := discardedByOperators([]succession.Past{past}, 20); got != want {
			t.Errorf("%+v explains the loss of ordinal 20: %t, want %t", past, got, want)
		}
	}
}

// The search waits 30 s for a replica that is down, and each request ends after 7 s.
func TestSearchOfEpochsOutlastsRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		search := newEpochSearch()
		go search.run(t.Context(), func(ctx context.Context, after uint32) ([]succession.Past, error) {
			return make([]succession.Past, 5-after), chans.Sleep(ctx, 30*time.Second)
		})
		for request := 1; request <= 6; request++ {
			ctx, cancel := context.WithTimeout(t.Context(), 7*time.Second)
			history, err := search.await(ctx, 3)
			cancel()
			if found := err == nil && len(history) == 2; found != (request >= 5) {
				t.Errorf("request %d got %d epochs: %v", request, len(history), err)
			}
		}
	})
}

func TestSkippedEpochsAreSearched(t *testing.T) {
	var r rollback
	for _, step := range []struct{ epoch, gap uint32 }{{3, 3}, {4, 3}, {4, 3}, {6, 6}, {7, 6}} {
		if r.note(config.Cluster{Epoch: step.epoch, ApplicationVersion: 1}); r.gap.before != step.gap {
			t.Errorf("in epoch %d, the newest gap ends at %d, want %d", step.epoch, r.gap.before, step.gap)
		}
	}
}
