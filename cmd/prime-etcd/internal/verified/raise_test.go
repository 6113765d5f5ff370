package verified

import (
	"context"
	"log/slog"
	"testing"

	"github.com/primebft/prime/internal/conf/reconfig"
)

func TestLastForced(t *testing.T) {
	// Epoch 5 was forced, and the replicas lack the reconfiguration of epoch 3.
	for _, test := range []struct{ checked, first, want, fetches uint32 }{
		{0, 1, 0, 0}, {0, 2, 0, 0}, {1, 3, 0, 1}, {4, 6, 5, 1}, {1, 9, 5, 4}, {5, 9, 0, 3}, {1, 5, 3, 2}, {8, 9, 0, 0},
		{9, 2, 0, 0},
	} {
		var fetches uint32
		got := lastForced(test.checked, test.first, func(epoch uint32) (*reconfig.Document, error) {
			switch fetches++; epoch {
			case 3:
				return nil, nil
			case 5:
				return &reconfig.Document{Change: reconfig.Change{Survivors: &reconfig.Survivors{}}}, nil
			}
			return &reconfig.Document{}, nil
		}, slog.New(slog.DiscardHandler))
		if got != test.want || fetches != test.fetches {
			t.Errorf("%+v: epoch %d after %d fetches", test, got, fetches)
		}
	}
}

// Failed connections never make an epoch count as forced.
func TestRetryChange(t *testing.T) {
	const most = 20 // attempts before the frontend stops
	for _, test := range []struct {
		answers       turnout
		foundAt, asks int
		err           error
	}{
		{tooFew, 10, 10, nil}, {tooFew, 0, most, context.Canceled}, {aQuorum, changeAttempts, changeAttempts, nil},
		{aQuorum, 0, changeAttempts, nil}, {allReplicas, 0, 1, nil},
	} {
		asks, pauses := 0, 0
		d, err := retryChange(func() (*reconfig.Document, turnout) {
			if asks++; asks == test.foundAt {
				return &reconfig.Document{}, test.answers
			}
			return nil, test.answers
		}, func() error {
			if asks == most {
				return context.Canceled
			}
			pauses++
			return nil
		})
		if (d != nil) != (test.foundAt > 0) || err != test.err || asks != test.asks || pauses != asks-1 {
			t.Errorf("%+v: %v, %v after %d attempts and %d pauses", test, d, err, asks, pauses)
		}
	}
}
