package releases

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/primebft/prime/config"
)

// install says at replicas that do not run who may change their cluster, if that is one of release 1, which did not
// know operators.
func (c *replicas) install(ids ...int) {
	c.t.Helper()
	key := c.operatorKey()
	if _, err := os.Stat(key); errors.Is(err, fs.ErrNotExist) {
		c.operator = today.prime(c.t, "operators", "keygen", key)[:64]
	}
	if c.operator == "" {
		return
	}
	for _, id := range ids {
		today.prime(c.t, "operators", "--dir", c.folder(id), c.operator)
	}
}

func (c *replicas) operatorKey() string { return filepath.Join(c.dir, "operator.key") }

// renew ends the epoch that the cluster is in: from then on it has today's rules.
func (c *replicas) renew() {
	c.t.Helper()
	file := filepath.Join(c.folder(c.all[0]), config.ClusterFile)
	cluster, err := config.LoadCluster(file)
	if err != nil {
		c.t.Fatal(err)
	}
	change := fmt.Sprint("limits.sessions=", cluster.Limits.Sessions+1)
	if max(cluster.Rules, config.ReleaseRules) < config.NewestRules {
		change = fmt.Sprint("rules=", config.NewestRules)
	}
	dir := cmp.Or(c.manager, c.folder(c.all[0]))
	today.prime(c.t, "change", "--dir", dir, "--operator-key", c.operatorKey(), "--yes", change)
}
