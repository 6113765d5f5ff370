package succession

import (
	"bytes"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/primetest"
)

// outdatedLog counts the warnings about dropped changes.
type outdatedLog struct{ atomic.Int32 }

func (l *outdatedLog) Write(line []byte) (int, error) {
	l.Add(int32(bytes.Count(line, []byte("After a long absence"))))
	return len(line), nil
}

// TestReplicaBehindDroppedChanges: a replica that cannot skip, because it knows no operators, logs the remedy once,
// and the remedy works.
func TestReplicaBehindDroppedChanges(t *testing.T) {
	var log outdatedLog
	run(t, func(t *testing.T, c cluster) {
		c.signedResult()
		c.Kill(4)
		c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=30000"}})
		c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=40000"}})
		for id := 1; id <= 3; id++ {
			c.Kill(id)
			c.must(vfs.WriteFile(c.Dir(id)+"/epochs/removed.json", []byte(`{"before":3,"first":1}`), 0o644))
			c.Restart(id)
		}
		c.must(vfs.Remove(c.Dir(4) + "/" + reconfig.OperatorsFile))
		c.Restart(4)
		if vtime.Elapse(30 * time.Second); log.Load() != 1 {
			t.Errorf("the remedy was logged %d times, want once", log.Load())
		}
		c.LoseDisk(4)
		c.copyFiles(4, config.ClusterFile, reconfig.OperatorsFile)
		c.WaitConverged()
		c.waitCount(4, c.add(c.Client(), 1))
	}, primetest.WithReplicaOptions(prime.WithLogger(slog.New(slog.NewTextHandler(&log, nil)))))
}
