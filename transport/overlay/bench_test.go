package overlay

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/transport/transporttest"
	"github.com/primebft/prime/transport"
)

// BenchmarkHops is how long a TIMELY message takes from one replica to another on this machine, past one node or more
// in a row. Every further node is one hop more.
func BenchmarkHops(b *testing.B) {
	for nodes := 1; nodes <= 4; nodes++ {
		b.Run(fmt.Sprintf("Nodes%d", nodes), func(b *testing.B) {
			n := &network{replica: max(2, nodes), row: true}
			n.begin(b, nodes)
			last := n.replica // replicas are dealt out to the sites in turn
			arrived := make(chan struct{}, 1)
			here, there := n.open(b, 1), n.open(b, last)
			back := func(v *Transport, to int) transport.Handler {
				return func(_ int, _ transport.Class, frame []byte) {
					if v == here {
						arrived <- struct{}{}
						return
					}
					v.Send(to, transport.Frame{Class: transport.Timely, Source: last, Bytes: frame})
				}
			}
			for _, v := range []*Transport{here, there} {
				if err := v.Start(back(v, 1)); err != nil {
					b.Fatal(err)
				}
			}
			transporttest.Eventually(b, "the replicas to be connected", func() bool {
				return connected(here, last) && connected(there, 1)
			})
			frame, times := make([]byte, 300), []time.Duration(nil)
			for b.Loop() {
				began := time.Now()
				here.Send(last, transport.Frame{Class: transport.Timely, Source: 1, Bytes: frame})
				<-arrived
				times = append(times, time.Since(began))
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(float64(median(times).Microseconds())/2, "µs/way")
		})
	}
}

// open makes the transport of a replica that uses one node.
func (n *network) open(tb testing.TB, id int) *Transport {
	v, err := New(n.options(id, 1))
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = v.Close() })
	return v
}

// connected reports whether one replica can reach another.
func connected(v *Transport, id int) bool {
	for _, p := range v.Peers() {
		if p.ID == id {
			return p.Connected
		}
	}
	return false
}

// median is the one in the middle: machines that freeze do not change it.
func median(all []time.Duration) time.Duration {
	slices.Sort(all)
	return all[len(all)/2]
}
