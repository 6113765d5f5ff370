package primetest_test

import (
	"bytes"
	"log"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

// lockedBuffer may be read while a replica logs.
type lockedBuffer struct {
	sync.Mutex
	text bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.Lock()
	defer b.Unlock()
	return b.text.Write(p)
}

// A replica without a logger passes its warnings, and no routine events, to slog.Default().
func TestDefaultLogger(t *testing.T) {
	var logged lockedBuffer
	defer log.SetFlags(log.Flags()) // slog.SetDefault changes package log, too
	defer log.SetOutput(log.Writer())
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(&logged, &slog.HandlerOptions{Level: slog.LevelDebug})))
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		c := primetest.New(t, newCounter, primetest.WithSize(0, 0), primetest.WithReplicasSubmit(),
			primetest.WithReplicaOptions(prime.WithLogger(nil)))
		add(t, c.Client(), 1)
	})
	logged.Lock()
	defer logged.Unlock()
	text := logged.text.String()
	if !strings.Contains(text, "level=WARN") || !strings.Contains(text, "replicas-submit") ||
		strings.Contains(text, "level=INFO") || strings.Contains(text, "level=DEBUG") {
		t.Errorf("want the health warning and only warnings, got:\n%s", text)
	}
}
