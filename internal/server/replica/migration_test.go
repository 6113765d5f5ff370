package replica

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
)

// slowMigrator takes a minute for each trial, and fails those of odd versions.
type slowMigrator struct {
	app.Reporter
	trials, busy atomic.Int64
}

func (m *slowMigrator) TryMigration(ctx context.Context, trial app.Trial) (app.TrialResult, error) {
	m.trials.Add(1)
	defer func(begun time.Time) { m.busy.Add(int64(time.Since(begun))) }(time.Now())
	trial.Progress(3 << 20)
	select {
	case <-ctx.Done():
		return app.TrialResult{}, ctx.Err()
	case <-time.After(time.Minute):
	}
	if trial.Version%2 == 1 {
		return app.TrialResult{}, errors.New("duplicate")
	}
	return app.TrialResult{Pause: time.Minute}, nil
}

func startMigrations(t *testing.T) (*migrationTrials, *slowMigrator) {
	migrator := &slowMigrator{}
	m := newMigrationTrials(app.Durable(migrator))
	go m.run(t.Context(), slog.New(slog.DiscardHandler))
	return m, migrator
}

func migrationTo(version int, command byte) migrationRequest {
	return migrationRequest{Trial: app.Trial{Version: version}, digest: [32]byte{command}}
}

// migrationVerdict asks as a command does.
func migrationVerdict(m *migrationTrials, r migrationRequest) (time.Duration, error) {
	for ; ; vtime.Elapse(200 * time.Millisecond) {
		if result, err := m.await(r, true); !errors.Is(err, operator.ErrLater) {
			return result.Pause, err
		}
	}
}

func TestMigrationVerdictStands(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		m, migrator := startMigrations(t)
		if _, err := m.await(migrationTo(2, 1), false); !errors.Is(err, operator.ErrLater) || m.last != nil {
			t.Errorf("a replica that is not ready returns %v", err)
		}
		if _, err := m.await(migrationTo(2, 1), true); err == nil || !strings.Contains(err.Error(), "2s so far, with 3") {
			t.Errorf("the progress is %v", err)
		}
		vote := migrationTo(2, 2)
		vote.vote = true
		for i, step := range []struct {
			after   time.Duration
			request migrationRequest
			trials  int64
		}{
			{0, migrationTo(2, 1), 1},
			{9 * time.Minute, vote, 1},
			{0, migrationTo(2, 3), 2}, // another command measures again
			{10 * time.Minute, vote, 3},
			{0, migrationTo(3, 4), 4},
			{time.Minute, migrationTo(3, 4), 4},
			{0, migrationTo(3, 5), 5}, // it may follow a remedy
		} {
			vtime.Elapse(step.after)
			pause, err := migrationVerdict(m, step.request)
			passes := step.request.Version == 2
			if (err == nil) != passes || (pause == time.Minute) != passes || migrator.trials.Load() != step.trials {
				t.Errorf("step %d: %v, %v after %d trials, want %d", i, pause, err, migrator.trials.Load(), step.trials)
			}
		}
	})
}

func TestMigrationTrialIsAbandoned(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		m, migrator := startMigrations(t)
		_, _ = m.await(migrationTo(2, 1), true)
		vtime.Elapse(30 * time.Second)
		if busy := time.Duration(migrator.busy.Load()); busy != migrationAbandon {
			t.Errorf("the trial has run for %s", busy)
		}
		if pause, err := migrationVerdict(m, migrationTo(2, 1)); pause != time.Minute || err != nil {
			t.Errorf("the repeated command gets %v, %v", pause, err)
		}
	})
}

func TestMigrationTrialsCannotRunContinuously(t *testing.T) {
	for name, interval := range map[string]time.Duration{"awaited": time.Second, "abandoned": 21 * time.Second} {
		t.Run(name, func(t *testing.T) {
			vtime.Test(t, func(t *testing.T) {
				m, migrator := startMigrations(t)
				for i, begun := 0, time.Now(); time.Since(begun) < 2*time.Hour; i++ {
					_, _ = m.await(migrationTo(1+i%3, byte(i)), true)
					vtime.Elapse(interval)
				}
				if busy := time.Duration(migrator.busy.Load()); busy < 20*time.Minute || busy > 31*time.Minute {
					t.Errorf("trials have run for %s of two hours", busy)
				}
			})
		})
	}
}
