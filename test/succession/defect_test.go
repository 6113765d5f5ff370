package succession

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

func divideByZero(zero int) int { return 1 / zero }

func TestPanicGivesStackAndOrdinal(t *testing.T) {
	runMixed(t, []program{{}, {}, {}, {onStamp: func() { t.Log(divideByZero(0)) }}}, func(c *mixedCluster) {
		c.submit("add")
		c.WaitConverged()
		r, err := c.conn.Submit(c.limit(time.Minute), []byte("stamp"))
		c.must(err)
		<-c.Replica(4).Done()
		err = c.Replica(4).Err()
		first, stack, _ := strings.Cut(err.Error(), "\n")
		if !errors.Is(err, prime.ErrCrashed) || !strings.HasSuffix(first, fmt.Sprintf("zero (at ordinal %d)", r.Ordinal)) ||
			!strings.Contains(stack, "succession.divideByZero(...)") || strings.Contains(c.Replica(4).Status().State, "\n") {
			t.Error(err)
		}
		c.Kill(4)
	})
}

// stackLog counts the log lines about a blocked application that name a function.
type stackLog struct {
	function string
	atomic.Int32
}

func (l *stackLog) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("seems to be blocked")) && bytes.Contains(line, []byte(l.function)) {
		l.Add(1)
	}
	return len(line), nil
}

func blockForAWhile() { vtime.Elapse(40 * time.Second) }

//make:test-long
func TestBlockedApplicationIsLoggedOnce(t *testing.T) {
	for function, blocked := range map[string]program{
		"blockForAWhile":       {onStamp: blockForAWhile},
		"slowSnapshot.WriteTo": {write: 14 * 65 * time.Second}, // for 14 bytes
	} {
		log := &stackLog{function: function}
		logger := primetest.WithReplicaOptions(prime.WithLogger(slog.New(slog.NewTextHandler(log, nil))))
		runMixed(t, []program{{}, {}, {}, blocked}, func(c *mixedCluster) {
			c.submit("stamp")
			c.must(c.backup(time.Minute))
			if vtime.Elapse(70 * time.Second); log.Load() != 1 {
				t.Errorf("the stack of %s was logged %d times", function, log.Load())
			}
			c.Kill(4)
			vtime.Elapse(70 * time.Second) // its snapshot ends
		}, logger)
	}
}
