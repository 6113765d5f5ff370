package releases

import (
	"context"
	"slices"
	"testing"

	"github.com/primebft/prime/internal/rpc/control"
)

// TestRelease3LogKeepsItsExecutionRule: with prime.WithTransport, release 3 executed an update that looks like a
// reconfiguration certificate, which other durable replicas turn into a no-op. Every later start delivers that update
// again, with and without the option. Without it, the cluster can then change to the newest rules.
func TestRelease3LogKeepsItsExecutionRule(t *testing.T) {
	c := newRelease3Cluster(t)
	c.embed(true)
	c.start(release3, c.IDs...)
	acknowledged := []update{
		c.submit(2, "before"),
		c.submit(2, "prime-change-decision-v1"+string(make([]byte, 46))),
		c.submit(2, "after"),
	}
	c.check(acknowledged)
	for _, ownTransport := range []bool{true, false, true, false} {
		c.Stop(c.IDs...)
		c.embed(ownTransport)
		c.start(today, c.IDs...)
		acknowledged = append(acknowledged, c.submit(2, "after a restart"))
		c.check(acknowledged)
		for _, id := range c.IDs {
			c.checkDelivered(id, acknowledged)
		}
	}
	c.finishUpgrade(c.client(today, 4, 100), acknowledged...)
}

// submit submits an update at a replica's control socket.
func (c *replicas) submit(id int, payload string) update {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	conn, err := control.Dial(ctx, c.DirOf(id))
	if err != nil {
		c.t.Fatal(err)
	}
	defer conn.Close()
	r, err := conn.Submit(ctx, []byte(payload))
	if err != nil {
		c.t.Fatal(err)
	}
	return update{Ordinal: r.Ordinal, Index: r.Index, Payload: payload, Value: r.Result}
}

// checkDelivered checks that the application in an embedded replica's current process was given these updates.
func (c *replicas) checkDelivered(id int, updates []update) {
	c.t.Helper()
	last := updates[len(updates)-1].Ordinal
	lines := c.Procs[id].WaitLines("the last update", func(lines []string) bool {
		return slices.ContainsFunc(parsed[watched](c.t, lines), func(w watched) bool { return w.Ordinal >= last })
	})
	delivered := parsed[watched](c.t, lines)
	for _, u := range updates {
		if !slices.ContainsFunc(delivered, func(w watched) bool {
			return w.Ordinal == u.Ordinal && w.Index == u.Index && string(w.Payload) == u.Payload
		}) {
			c.t.Errorf("the application of r%d was not given %.30q at %d.%d", id, u.Payload, u.Ordinal, u.Index)
		}
	}
}
