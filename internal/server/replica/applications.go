package replica

import (
	"fmt"
	"strings"

	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/sys/health"
)

// Replicas whose applications are of different kinds write different checkpoints at the end of an epoch. If no kind has
// a quorum, that epoch never ends. So replicas report their kind, warn of a difference, and refuse to vote meanwhile.

// unattached is what a replica reports in place of a kind until the process at its socket has attached.
const unattached = "unattached"

const applicationRemedy = "Their results or checkpoints differ, so the epoch might never end: run the same " +
	"application at all replicas and, if it has no snapshots, in the same place (the replica's process, or the socket)"

// otherApplication describes a peer's kind of application, if that is known to conflict with the replica's own.
func (c *comparison) otherApplication(theirs delivery.Kind) string {
	if c.conflicts == nil || !c.conflicts(theirs) {
		return ""
	}
	return "another kind of application (" + theirs.Describe() + ")"
}

// checkApplications returns an error if f+1 peers, and so a correct one, have a conflicting kind of application, and
// the connected replicas that are known to have a compatible one are no quorum.
func (c *comparison) checkApplications() error {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	var peers []string
	remaining := 0
	for i, r := range c.cfg.Cluster.Replicas {
		if c.otherApplication(c.peers[i].kind) != "" {
			peers = append(peers, fmt.Sprint("r", r.ID))
		} else if r.ID == c.cfg.Node.ID || !c.peers[i].down && c.peers[i].kind != "" {
			remaining++
		}
	}
	g, err := c.cfg.Cluster.Group()
	if err != nil {
		return err
	}
	if len(peers) <= g.F() || remaining >= g.Quorum() {
		return nil
	}
	return fmt.Errorf("r%d cannot be reconfigured: %s have another kind of application (warning %s). %s", c.cfg.Node.ID,
		strings.Join(peers, ", "), health.PeerApplication, applicationRemedy)
}
