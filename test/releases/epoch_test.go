package releases

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/primebft/prime/config"
)

// install says at replicas that do not run who may change their cluster, if that is one of release 1, which did not
// know operators.
func (c *replicas) install(ids ...int) {
	c.t.Helper()
	key := c.OperatorKey()
	if _, err := os.Stat(key); errors.Is(err, fs.ErrNotExist) {
		c.operator = today.prime(c.t, "operators", "keygen", key)[:64]
	}
	if c.operator == "" {
		return
	}
	for _, id := range ids {
		today.prime(c.t, "operators", "--dir", c.DirOf(id), c.operator)
	}
}

// renew ends the epoch that the cluster is in: from then on it has today's rules.
func (c *replicas) renew() {
	c.t.Helper()
	cluster := c.Config(c.DirOf(c.IDs[0]))
	change := fmt.Sprint("limits.sessions=", cluster.Limits.Sessions+1)
	if max(cluster.Rules, config.ReleaseRules) < config.NewestRules {
		change = fmt.Sprint("rules=", config.NewestRules)
	}
	c.Change(cmp.Or(c.manager, c.DirOf(c.IDs[0])), change).Must()
}
