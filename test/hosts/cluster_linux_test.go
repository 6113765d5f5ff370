package hosts

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/rpc/control"
)

// patience is how long a test waits for something that has to happen.
const patience = 90 * time.Second

// links say how replicas are connected.
type links string

const (
	direct  links = "direct links"
	overTLS links = "direct links without datagrams"
	beside  links = "direct links and an overlay" // which is used where a direct link is not good
	overlay links = "an overlay"
)

// cluster is a replica on every machine, and with an overlay a node at every site.
type cluster struct {
	*proctest.Cluster

	t       *testing.T
	clients []*control.Client
	homes   []*client.Client // the listed clients, by home replica
	running []*proctest.Process
}

// newCluster returns a cluster whose files do not exist yet.
func newCluster(t *testing.T) *cluster {
	dir := filepath.Join(t.TempDir(), "c")
	c := &cluster{Cluster: proctest.ClusterIn(t, proctest.Build(t, proctest.Prime), dir), t: t}
	t.Cleanup(c.stop)
	return c
}

// start starts a cluster, as the manual says for replicas at several sites, and waits until it executes
// updates.
func (n *internet) start(t *testing.T, l links, edits ...func(*cluster)) *cluster {
	t.Helper()
	c := newCluster(t)
	var addresses strings.Builder
	for i, m := range machines {
		fmt.Fprintln(&addresses, i+1, m.address)
	}
	c.write("hosts", addresses.String())
	c.Run(append([]string{"init", "--dir", c.Dir, "--preset", "wan", "--hosts", c.file("hosts")}, n.flags...)...).Must()
	if l == overTLS {
		c.Set("datagrams", `"off"`)
	} else if l != direct {
		c.addOverlay(n, l)
	}
	for _, edit := range edits {
		edit(c)
	}
	for i, h := range n.hosts {
		c.run(h, "run", "--dir", c.DirOf(i+1))
	}
	proctest.WaitReady(c.running...)
	for i := range machines {
		c.clients, c.homes = append(c.clients, c.connect(i+1)), append(c.homes, c.dial(i+1))
	}
	c.submitAt(1, 2, 3, 4)
	return c
}

// addOverlay starts a node at the first machine of each site, and tells the replicas of the network.
func (c *cluster) addOverlay(n *internet, l links) {
	c.t.Helper()
	plan := fmt.Sprintf("least_weight = %q\n", distance)
	var nodes []*host
	for i, m := range machines {
		if slices.ContainsFunc(machines[:i], func(o machine) bool { return o.site == m.site }) {
			continue
		}
		var replicas []string
		for j, o := range machines {
			if o.site == m.site {
				replicas = append(replicas, fmt.Sprint(j+1))
			}
		}
		nodes = append(nodes, n.hosts[i])
		plan += fmt.Sprintf("[[site]]\nname = %q\nreplicas = [%s]\nhosts = [%q]\n",
			m.site, strings.Join(replicas, ", "), m.address)
	}
	c.write("plan.toml", plan)
	c.Run("topology", "make", "--dir", c.file("net"), "--cluster", c.Dir, c.file("plan.toml")).Must()
	for i, h := range nodes {
		c.run(h, "overlay", "--dir", c.file("net", fmt.Sprintf("n%d", i+1)))
	}
	c.Set("overlay", `"../../net/topology.toml"`)
	if l == overlay {
		c.Set("direct", "false")
	}
}

// file returns a path beside the cluster directory.
func (c *cluster) file(names ...string) string {
	return filepath.Join(append([]string{filepath.Dir(c.Dir)}, names...)...)
}

func (c *cluster) write(name, text string) {
	c.t.Helper()
	if err := os.WriteFile(c.file(name), []byte(text), 0o644); err != nil {
		c.t.Fatal(err)
	}
}

// run runs a command on a machine until the cluster is stopped.
func (c *cluster) run(h *host, args ...string) {
	c.t.Helper()
	cmd := exec.Command(c.Program, args...)
	var p *proctest.Process
	if err := h.in(func() (err error) {
		p, err = proctest.TryStart(c.t, cmd)
		return err
	}); err != nil {
		c.t.Fatalf("%s: %v", h.name, err)
	}
	c.running = append(c.running, p)
}

// stop ends all processes.
func (c *cluster) stop() {
	for _, client := range c.clients {
		_ = client.Close()
	}
	for _, conn := range c.homes {
		_ = conn.Close()
	}
	for _, p := range c.running {
		p.Kill()
	}
	c.clients, c.homes, c.running = nil, nil, nil
}

// connect returns the replica's own client, at its machine.
func (c *cluster) connect(id int) *control.Client {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	client, err := control.Dial(ctx, c.DirOf(id))
	if err != nil {
		c.t.Fatalf("r%d does not answer: %v", id, err)
	}
	return client
}

// dial returns a listed client that waits for its home replica instead of failing over.
func (c *cluster) dial(home int) *client.Client {
	c.t.Helper()
	cfg, err := client.Load(filepath.Join(c.Dir, config.ClusterFile), c.ClientKey())
	if err != nil {
		c.t.Fatal(err)
	}
	cfg.Home, cfg.Retry, cfg.Timeout, cfg.Log = home, patience, 2*patience, slog.New(slog.DiscardHandler)
	conn := testcluster.Dial(c.t, cfg)
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if err := testcluster.WaitConnected(ctx, conn, home); err != nil {
		c.t.Fatal(err)
	}
	return conn
}

// update is a client's update in flight.
type update struct {
	*client.Pending
	size int
}

// send submits an update of a size through a replica.
func (c *cluster) send(id, size int) update {
	c.t.Helper()
	p, err := c.homes[id-1].SubmitAsync(context.Background(), make([]byte, size), client.Via(id))
	if err != nil {
		c.t.Fatalf("r%d: %v", id, err)
	}
	return update{p, size}
}

// executed waits until a replica has introduced and executed an update. A busy replica refuses updates, and the client
// then turns to another one, so such an update is followed by a new one.
func (c *cluster) executed(id int, u update) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	for ; ; u = c.send(id, u.size) {
		result, err := u.Result()
		if err != nil {
			c.t.Fatalf("an update at r%d: %v", id, err)
		}
		origin, err := testcluster.OriginOf(ctx, c.DirOf(id), result)
		if err != nil {
			c.t.Fatalf("r%d has not introduced and executed an update: %v", id, err)
		}
		if origin == id {
			return
		}
	}
}

// submitAt submits an update at each of these replicas, and waits until all are executed.
func (c *cluster) submitAt(ids ...int) {
	c.t.Helper()
	var under []update
	for _, id := range ids {
		under = append(under, c.send(id, 6))
	}
	for i, id := range ids {
		c.executed(id, under[i])
	}
}
