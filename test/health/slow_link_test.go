package health_test

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/transport/emulate"
	"github.com/primebft/prime/internal/lab/transport/emulate/wan"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/transport"
)

// openWithSlowLink gives a replica an uplink of 10 Mbit/s. The links from and to r4 have half of the bandwidth.
func openWithSlowLink(cfg config.Config) (*prime.Replica, error) {
	wrap := func(inner transport.Transport) (transport.Transport, error) {
		profile := wan.Profile{Link: wan.Link{Delay: 50 * time.Millisecond}, Uplink: wan.Rate{Bits: 10e6}}
		if cfg.Node.ID == 4 {
			profile.Uplink.Bits /= 2
		}
		link, err := emulate.Wrap(inner, profile, emulate.Options{Self: cfg.Node.ID, Replicas: 4})
		if err != nil {
			return nil, err
		}
		return link, link.Change(0, 4, func(l *wan.Link) { l.Rate.Bits = 5_000_000 / 3 })
	}
	return prime.Open(cfg, app.WithMap(map[string]string{}, func(app.Record) []byte { return nil }),
		prime.WithWrappedTransport(wrap), prime.WithoutControlSocket(), prime.WithLogger(slog.New(slog.DiscardHandler)))
}

// r4 falls behind under a load that the other replicas' links carry. Then r3 stops, and the load ends. The two
// remaining links to r4 could carry everything that was submitted (16 MB) in 40 s. After twice that time, the cluster
// must serve a light load.
//
//make:test-long
func TestServiceResumesWhenTheQuorumNeedsASlowLink(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	defer vfs.Mount("/virtual", memfs.New("/virtual"))()
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		files := testcluster.New(t, testcluster.Options{F: 1, Dir: "/virtual/c",
			Configure: func(c *config.Cluster, n *config.Node) {
				c.Limits, *n = config.PresetWAN.Limits(4), config.WAN()
			}})
		replicas := testcluster.Start(files, openWithSlowLink)
		var calls sync.WaitGroup
		t.Cleanup(calls.Wait)
		var clients []*client.Client
		for i := range 12 {
			c := files.Dial(i%4 + 1)
			defer c.Close()
			clients = append(clients, c)
		}
		// offer submits updates at a constant rate, and returns how many of them succeed meanwhile.
		offer := func(size, perSecond, seconds int) int64 {
			var succeeded atomic.Int64
			payload := make([]byte, size)
			for i := range perSecond * seconds {
				calls.Go(func() {
					if _, err := clients[i%len(clients)].Submit(t.Context(), payload); err == nil {
						succeeded.Add(1)
					}
				})
				vtime.Elapse(time.Second / time.Duration(perSecond))
			}
			return succeeded.Load()
		}
		if got := offer(16<<10, 50, 20); got < 300 {
			t.Fatalf("only %d updates succeeded before the crash", got)
		}
		_ = replicas[2].CloseNow()
		t.Logf("%d of 400 updates succeeded in the 80 s after the crash", offer(10, 5, 80))
		if got := offer(10, 5, 20); got < 75 {
			t.Errorf("%d of the next 100 succeeded; r4 is at ordinal %d of %d", got, replicas[3].Status().Executed,
				replicas[0].Status().Executed)
		}
	})
}
