package hosts

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/primebft/prime/internal/lab/bench/latency"
	"github.com/primebft/prime/internal/lab/transport/emulate/wan"
)

// forger changes every packet, and ends every TCP connection.
var forger = conduct{link: honest.link, change: 1, repeat: 0.5, reset: 1}

// cases are what the router between the sites a and b does.
var cases = []struct {
	name string
	conduct
}{
	{"forwards", honest},
	{"delays all by 300 ms", conduct{link: wan.Link{Delay: distance + 300*time.Millisecond}}},
	{"drops 30 %", conduct{link: wan.Link{Delay: distance, Loss: wan.Bernoulli(0.3)}}},
	{"drops everything", conduct{link: wan.Link{Down: true}}},
	{"forges 30 %", conduct{link: honest.link, change: 0.3, repeat: 0.3, reset: 0.3}},
	{"forges everything", forger},
}

// The load: clients at each replica, each of which submits one update after the other.
const (
	before = 2 * time.Second // while the router is honest
	during = 10 * time.Second
)

// TestSideBySide prints what clients notice of a hostile router, from the moment at which it turns bad.
func TestSideBySide(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	clients, err := strconv.Atoi(cmp.Or(os.Getenv("PRIME_SIDE_BY_SIDE"), "0"))
	if err != nil {
		t.Fatalf("PRIME_SIDE_BY_SIDE: write how many clients each replica has: %v", err)
	}
	if clients < 1 {
		t.Skip("only in make hosts, which sets PRIME_SIDE_BY_SIDE: it takes five minutes")
	}
	n := connect(t)
	n.flags = []string{"--auth", "replica", "--replicas-submit"} // the table shows the latency at each replica itself
	var rows strings.Builder
	for _, k := range cases {
		for _, l := range []links{direct, beside, overlay} {
			c := n.start(t, l)
			c.load(clients, before)
			n.ab.become(t, k.conduct)
			all := c.load(clients, during)
			if l == direct {
				n.ab.become(t, honest)
			}
			c.submitAt(1, 2, 3, 4) // with an overlay, also while the router is hostile
			n.ab.become(t, honest)
			c.stop()
			cut, others := all[1], all[0].and(all[2]).and(all[3])
			fmt.Fprintf(&rows, "%s\t%s\t%v\t%v\t\n", k.name, l, &cut, &others)
			t.Logf("the router %s, %s: %d updates", k.name, l, cut.latency.Count()+others.latency.Count())
		}
	}
	fmt.Printf("\nThe router between the sites a and b is compromised. Updates of %d clients at each replica:\n\n",
		clients)
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprint(w, "\t\tsite b\t\t\t\tsites a and c\t\t\t\t\nthe router\treplicas have\t",
		"/s\tmedian\t99 %\tlongest\t/s\tmedian\t99 %\tlongest\t\n", rows.String())
	_ = w.Flush()
}

// figures are what clients notice.
type figures struct {
	latency latency.Histogram // of executed updates
	longest time.Duration     // that any update took, or has waited
}

func (f figures) and(o figures) figures {
	var sum figures
	sum.latency.Merge(&f.latency)
	sum.latency.Merge(&o.latency)
	sum.longest = max(f.longest, o.longest)
	return sum
}

// String is four cells of the table.
func (f *figures) String() string {
	if f.latency.Count() == 0 {
		return "none\t\t\t"
	}
	l, rate := f.latency.Summary(), float64(f.latency.Count())/during.Seconds()
	return fmt.Sprintf("%.0f\t%.0f ms\t%.0f ms\t%.1f s", rate, l.P50, l.P99, f.longest.Seconds())
}

// load has clients at every replica for a time, and returns what they notice.
func (c *cluster) load(clients int, during time.Duration) []figures {
	all := make([]figures, len(machines))
	ctx, cancel := context.WithTimeout(context.Background(), during)
	defer cancel()
	var running sync.WaitGroup
	for i := range all {
		f, client := &all[i], c.clients[i]
		var mu sync.Mutex
		for range clients {
			running.Go(func() {
				for ctx.Err() == nil {
					begun := time.Now()
					_, err := client.Submit(ctx, make([]byte, 200))
					took := time.Since(begun)
					mu.Lock()
					if err == nil {
						f.latency.Add(took)
					}
					f.longest = max(f.longest, took)
					mu.Unlock()
				}
			})
		}
	}
	running.Wait()
	return all
}
