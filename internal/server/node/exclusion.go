package node

import (
	"fmt"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

// exclusion is why the others order nothing that this replica introduces; empty if they do, as far as it knows.
func (n *Node) exclusion() string {
	if why := n.excluded.Load(); why != nil {
		return *why
	}
	return ""
}

// exclude notes that the others order nothing that this replica introduces, and tells people and whoever waits for a
// result.
func (n *Node) exclude(why string) {
	n.excluded.Store(&why)
	n.log.Error("this replica is excluded and cannot serve its clients: " + why)
	n.giveUp(fmt.Errorf("%w: %s", ErrExcluded, why))
}

// proven is why a replica is excluded that the others know to be faulty, and what to do.
func proven(crime string) string {
	return "it is proven faulty: " + crime + ". This happens when a data directory is restored from a backup or used " +
		"on two machines, or when a key is stolen. Stop the replica, run prime recover in its data directory, and restart " +
		"it: it rejoins with a new key. If replica.key may have been exposed, replace the replica with prime change " +
		"--replace-replica"
}

// oldFolder is why a replica is excluded that does not know what it signed, and what to do.
const oldFolder = "it has no record of requests that it sent, so it cannot send more: its data directory was " +
	"restored from a backup, or is an old copy. Stop the replica before it is proven faulty, and restart it with its " +
	"newest data directory if that still exists; otherwise run prime recover in its data directory and restart it: it " +
	"rejoins with a new key"

// idle is how long updates have been waiting with none on its way.
type idle struct {
	sent  uint64 // requests, when that began
	looks int    // at it since, one a second
}

// remembers finds out that this replica has forgotten what it signed. The core has then been told of requests of its
// own that it never sent, and introduces nothing any more; the others may never see a contradiction. Any other core
// introduces what waits as soon as nothing is on its way.
func (n *Node) remembers(clock.Instant) {
	h := n.loop.host
	copies, _ := n.loop.back.load()
	updates, _ := h.Core().Pending()
	if updates == 0 || copies+h.Held()+n.egress.load() > 0 || n.exclusion() != "" {
		n.idle = idle{}
		return
	}
	if own := h.Core().Status().Lanes[n.self.Index()]; own.Held > own.Executed || own.Held != n.idle.sent {
		n.idle = idle{sent: own.Held}
		return
	}
	n.idle.looks++
	if enough := 3 + int(2*n.cfg.Node.Timing.Request/time.Second); n.idle.looks > enough {
		n.exclude(oldFolder)
	}
}
