package overload_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/machine"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
)

// ownDelay makes every update of r4 take longer than the preset's target. The agreed round trip does not show that.
type ownDelay struct{ sync, distance time.Duration }

//make:test-long
//make:test-virtual disk
func TestOwnDelayIsNoQueue(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for name, d := range map[string]ownDelay{
		"disk":     {600 * time.Millisecond, time.Millisecond},
		"distance": {syncTime, 450 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			network := memnet.New()
			defer vfs.Mount("/virtual", memfs.New("/virtual"))()
			vtime.TestOn(t, network, func(t *testing.T) { d.check(t, network) })
		})
	}
}

func (d ownDelay) check(t *testing.T, network *memnet.Network) {
	for id := 1; id < 4; id++ {
		near, far := network.Host(machine.Host(id)), network.Host(machine.Host(4))
		near.ChangePath(far, func(p *memnet.Path) { p.Delay = d.distance })
	}
	c := &cluster{cell: cell{4, config.PresetLAN, config.AuthReplica, applicationBound}, t: t, ctx: t.Context()}
	c.files = testcluster.New(t, testcluster.Options{F: 1, Dir: "/virtual/c", Configure: c.configure})
	r4 := testcluster.Start(c.files, func(cfg config.Config) (*prime.Replica, error) {
		if cfg.Node.ID != 4 {
			return c.open(cfg, resources{})
		}
		m := machine.New(machine.Speed{Sync: d.sync}, &c.counts)
		return prime.Open(cfg, application{machine: m, delay: &c.appDelay},
			append(m.Options(c.files, 4), prime.WithLogger(nil))...)
	})[3]
	vtime.Elapse(10 * time.Second)
	const rate, seconds = 100, 15
	var succeeded atomic.Int64
	for range 4 * seconds {
		for range rate / 4 {
			r4.SubmitAsync(c.ctx, nil, func(_ prime.Result, err error) {
				if err == nil {
					succeeded.Add(1)
				}
			})
		}
		vtime.Elapse(time.Second / 4)
	}
	a := r4.Status().Admission
	t.Logf("%d updates succeeded, %+v", succeeded.Load(), a)
	if a.LatencyS < 0.8 || a.Waiting > 0 || succeeded.Load() < rate*(seconds-4) {
		t.Error("want a latency above 0.8 s that does not reduce the throughput")
	}
}
