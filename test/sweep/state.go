package sweep

import (
	"slices"
	"strings"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/server/datadir"
)

// These checks examine the state of a single replica, because its healthy peers can hide a loss from the other checks.

// checkLoss is called with the new path of each renamed file. A replica records a loss of state only if the scenario
// has caused one. Counting key rotations is not enough: the replica needs no new key if its peers end the epoch.
func (c *cluster) checkLoss(m *machine, path string) {
	s, op := c.scenario, c.operation
	caused := m.mayLose.Load() || op.losesState && m.name == op.targets[0] ||
		s.Fault == damage && m.name == s.Point.Machine
	if !caused && path == m.path(datadir.RenewalFile) {
		c.fatalf("%s records a loss of state, although none of its files was lost or damaged", m.name)
	}
}

// checkChains checks that each replica that stores reconfigurations serves the newest one to peers that have missed it.
func (c *cluster) checkChains() {
	ctx, cancel := c.context()
	defer cancel()
	for _, m := range c.replicas() {
		isChange := func(path string) bool { return m.pattern(path) == "epochs/N.json" }
		if c.injector.damagedFile(m) != "" || !slices.ContainsFunc(m.fs.Files(), isChange) {
			continue
		}
		cfg, err := prime.LoadConfig(m.dir)
		c.must(err)
		self, _ := cfg.Cluster.Replica(cfg.Node.ID)
		conn, err := operator.Dial(ctx, self.ClientAddress, self.PublicKey, c.operatorKey)
		c.must(err)
		changes, err := conn.Chain(ctx, cfg.Cluster.Epoch-1)
		_ = conn.Close() // it has answered
		if err != nil || len(changes) == 0 {
			c.fatalf("%s does not serve the reconfiguration that began epoch %d (error: %v)", m.name, cfg.Cluster.Epoch, err)
		}
	}
}

// checkDamageDetected checks that a replica that has restarted no longer has a state file with a wrong checksum. Few
// flipped bits would have a visible effect if the replica accepted the file.
func (c *cluster) checkDamageDetected(m *machine) {
	c.injector.mu.Lock()
	d := c.injector.damaged
	c.injector.mu.Unlock()
	if strings.HasPrefix(d.content, `{"crc32c":`) && slices.Contains(m.fs.Files(), d.path) &&
		m.content(d.path) == d.content {
		c.fatalf("%s has restarted without detecting the damage to %s", m.name, m.pattern(d.path))
	}
}
