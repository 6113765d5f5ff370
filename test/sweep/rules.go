package sweep

import (
	"fmt"
	"slices"
	"sync"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/feature"
)

// Most clusters begin with protocol version 8. Their first change, forced change or restore raises it, so that
// recoveries cross the raise. Every update must have its own epoch's version, on whichever path it arrives.

// firstRules returns the protocol version of a new cluster; 0 is the newest.
func (c *cluster) firstRules() int {
	if v := c.scenario.Variant; v == variantLogDisk || v == variantUnsigned || c.config.Epoch > 0 {
		return 0
	}
	return feature.Unrecorded
}

// raising returns edits that also raise the protocol version from 8.
func (c *cluster) raising(edits config.Edits) config.Edits {
	raise := fmt.Sprint("rules=", config.NewestRules)
	if c.config.Rules == feature.Unrecorded && !slices.Contains(edits.Settings, raise) {
		edits.Settings = append(slices.Clip(edits.Settings), raise)
	}
	return edits
}

// delivered is an ordinal as an application has received it.
type delivered struct {
	machine string
	epoch   uint32
	ordinal uint64
	rules   int
}

// deliveries is the set of ordinals that any application has received.
type deliveries struct {
	mu  sync.Mutex
	all map[delivered]bool
}

func (d *deliveries) add(m *machine, r *app.Record) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.all == nil {
		d.all = map[delivered]bool{}
	}
	d.all[delivered{m.name, r.Epoch, r.Ordinal, r.Rules}] = true
}

// checkRules compares all deliveries with the last configuration.
func (c *cluster) checkRules(last *config.Cluster) {
	c.deliveries.mu.Lock()
	defer c.deliveries.mu.Unlock()
	if raised := last.Rules > max(c.createdRules, feature.Unrecorded); raised != (last.RulesSince > 0) {
		c.fatalf("a cluster that began with rules %d has rules %d since epoch %d", c.createdRules, last.Rules,
			last.RulesSince)
	}
	for d := range c.deliveries.all {
		want := max(last.Rules, feature.Unrecorded)
		if d.epoch < last.RulesSince {
			want = feature.Unrecorded
		}
		if d.rules != want && !c.history.discards(d.epoch, d.ordinal) {
			c.fatalf("%s received ordinal %d of epoch %d with rules %d, want %d", d.machine, d.ordinal, d.epoch, d.rules, want)
		}
	}
}
