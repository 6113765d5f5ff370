package mesh

import (
	"bytes"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/internal/net/schedule"
	"github.com/primebft/prime/internal/sys/throttle"
	"github.com/primebft/prime/transport"
)

func TestCongestionIsLoggedOnce(t *testing.T) {
	inVirtualTime(t, 0, 50*time.Millisecond, func(t *testing.T, v *virtual) {
		var log bytes.Buffer
		var queue atomic.Int64
		m := v.meshes[0]
		p, put := m.peers[2], m.put
		p.mu.Lock()
		m.log = throttle.New(slog.New(slog.NewTextHandler(&log, nil)))
		m.put = func(l *lane, o outgoing) {
			o.packet = bytes.Clone(o.packet)
			time.AfterFunc(time.Duration(queue.Load()), func() { put(l, o) })
		}
		p.queue = schedule.New(schedule.Options{BudgetBytes: 1 << 20, Uplink: schedule.NewUplink(testUplinkBits, 1)})
		p.lane(transport.Bounded).sessions[0].yields = true
		p.mu.Unlock()
		for want, delay := range []time.Duration{0, 40 * time.Millisecond} {
			queue.Store(int64(delay))
			for i := range 200 {
				m.Send(2, numbered(transport.Bounded, i, 1000))
				after(10 * time.Millisecond)
			}
			p.mu.Lock()
			if got := strings.Count(log.String(), "slowing requests"); got != want {
				t.Errorf("a queue of %v: %d warnings, want %d", delay, got, want)
			}
			p.mu.Unlock()
		}
	})
}
