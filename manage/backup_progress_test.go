package manage

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/state/transfer"
)

// The transfer gains a block in each of ten hours, or starts again and again.
func TestDefaultTimeoutOfABackupMeasuresProgress(t *testing.T) {
	for name, x := range map[string]struct {
		explicit time.Duration
		cycle    uint64
		expires  bool
	}{"gaining": {0, 100, false}, "starting again": {0, 2, true}, "explicit": {backupTimeout, 100, true}} {
		vtime.Test(t, func(t *testing.T) {
			var expired atomic.Bool
			p := &backupProgress{call: &call{options: Cluster{Timeout: x.explicit}},
				expiry: time.AfterFunc(backupTimeout, func() { expired.Store(true) })}
			defer p.expiry.Stop()
			for hour := range uint64(10) {
				vtime.Elapse(time.Hour)
				p.note(transfer.Progress{Blocks: 99, Stored: 1 + hour%x.cycle, LeftS: 60})
			}
			if expired.Load() != x.expires || !strings.HasSuffix(p.text(), "about 1m0s left") {
				t.Errorf("%s: expired: %v; %s", name, expired.Load(), p.text())
			}
		})
	}
}
