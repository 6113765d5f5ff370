package node

import (
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
)

// Slices with room for between minRecycled and maxRecycled updates are reused, and at most recycledSlices wait for that.
const minRecycled, maxRecycled, recycledSlices = 64, 8192, 2

// recycler returns the memory of recorded deliveries to the core. Under load it is a tenth of all allocated bytes.
type recycler chan []wire.Update

// collect takes the memory of deliveries that are no longer used. It never blocks.
func (r recycler) collect(recorded []effect.Delivery) {
	for i := range recorded {
		if updates := recorded[i].Updates; cap(updates) >= minRecycled && cap(updates) <= maxRecycled {
			clear(updates)
			select {
			case r <- updates:
			default:
			}
		}
	}
}

// refill gives the core one slice, if there is any. The frozen cores take none. Only the loop calls it.
func (r recycler) refill(machine core.Machine) {
	if c, ok := machine.(*core.Replica); ok && len(r) > 0 {
		c.Recycle(<-r)
	}
}
