package lab

import (
	"time"

	"github.com/primebft/prime/internal/lab/bench"
	"github.com/primebft/prime/internal/lab/scenario"
)

// What an experiment does to the overlay network over which its replicas speak, if there is one.

// toNetwork carries out an event that is about nodes, or their links.
func (x *trial) toNetwork(number int, e *scenario.Event) {
	x.mu.Lock()
	x.apart = x.apart && e.Verb != scenario.Partition || len(e.Apart) > 0
	x.mu.Unlock()
	if e.OfNetwork() {
		x.complainOf(number, x.network.does(x.life, e))
	}
}

// isApart reports whether the partition is between sites: then replicas' own links are left alone.
func (x *trial) isApart() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.apart
}

// healNetwork makes the links between nodes what they were.
func (x *trial) healNetwork(event int) {
	if x.network != nil && event >= 0 { // at the end tidyNetwork does
		x.complainOf(event, x.network.heal())
	}
}

// tidyNetwork makes all nodes run and correct again.
func (x *trial) tidyNetwork() {
	if x.network == nil {
		return
	}
	if err := x.network.tidy(x.life); err != nil {
		x.say("cannot restore the network: %v", err)
	}
}

// sitesBack waits, after the load and when all links are mended, until the replicas of sites that were cut
// off are back in order: where all share a few processors, that takes as long as it takes.
func (x *trial) sitesBack(cut []int) {
	absences := map[int]int{}
	for _, id := range cut {
		absences[id] = x.absence(id)
	}
	limit := time.AfterFunc(sitesLimit, func() {
		x.mu.Lock()
		defer x.mu.Unlock()
		for _, id := range cut {
			x.absences[id]++ // nobody waits for it any more
		}
	})
	defer limit.Stop()
	for _, id := range cut {
		if x.cluster.Replica(id).Running() {
			x.awaitBack(id, absences[id], new(bench.Status))
		}
	}
}

// sitesLimit is how long replicas of such sites may take.
const sitesLimit = 3 * time.Minute

// cutOff are the replicas of sites that are cut off.
func (x *trial) cutOff() (ids []int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for id, cut := range x.cut {
		if cut && x.apart {
			ids = append(ids, id)
		}
	}
	return ids
}

func (x *trial) complainOf(event int, err error) {
	if err == nil {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.complain(event, err.Error())
}
