package hosts

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/proctest"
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
	t       *testing.T
	dir     string // with the folder c for the replicas, and net for the nodes
	clients []*control.Client
	running []*proctest.Process
}

// start starts a cluster, as the manual says for replicas at several sites, and waits until it executes
// updates.
func (n *internet) start(t *testing.T, l links, edits ...func(*cluster)) *cluster {
	t.Helper()
	c := &cluster{t: t, dir: t.TempDir()}
	t.Cleanup(c.stop)
	var addresses strings.Builder
	for i, m := range machines {
		fmt.Fprintln(&addresses, i+1, m.address)
	}
	c.write("hosts", addresses.String())
	c.prime("init", "--dir", c.file("c"), "--preset", "wan", "--hosts", c.file("hosts"),
		"--auth", "replica", "--replicas-submit") // the load enters at the control sockets, so clients need no route
	if l == overTLS {
		c.set("[network]", "datagrams = \"off\"\n")
	} else if l != direct {
		c.addOverlay(n, l)
	}
	for _, edit := range edits {
		edit(c)
	}
	for i, h := range n.hosts {
		c.run(h, "run", "--dir", c.replica(i+1))
	}
	proctest.WaitReady(c.running...)
	for i := range machines {
		c.clients = append(c.clients, c.connect(i+1))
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
	c.prime("topology", "make", "--dir", c.file("net"), "--cluster", c.file("c"), c.file("plan.toml"))
	for i, h := range nodes {
		c.run(h, "overlay", "--dir", c.file("net", fmt.Sprintf("n%d", i+1)))
	}
	uses := "overlay = \"../../net/topology.toml\"\n"
	if l == overlay {
		uses += "direct = false\n"
	}
	c.set("[network]", uses)
}

// set adds lines to a section of every replica's settings.
func (c *cluster) set(section, lines string) {
	c.t.Helper()
	for i := range machines {
		settings := filepath.Join("c", fmt.Sprintf("r%d", i+1), "node.toml")
		text, err := os.ReadFile(c.file(settings))
		if err != nil {
			c.t.Fatal(err)
		}
		c.write(settings, strings.Replace(string(text), section+"\n", section+"\n"+lines, 1))
	}
}

func (c *cluster) file(names ...string) string {
	return filepath.Join(append([]string{c.dir}, names...)...)
}

func (c *cluster) replica(id int) string { return c.file("c", fmt.Sprintf("r%d", id)) }

func (c *cluster) write(name, text string) {
	c.t.Helper()
	if err := os.WriteFile(c.file(name), []byte(text), 0o644); err != nil {
		c.t.Fatal(err)
	}
}

// prime runs a command that has to succeed.
func (c *cluster) prime(args ...string) {
	c.t.Helper()
	if out, err := exec.Command(proctest.Build(c.t, proctest.Prime), args...).CombinedOutput(); err != nil {
		c.t.Fatalf("prime %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

// run runs a command on a machine until the cluster is stopped.
func (c *cluster) run(h *host, args ...string) {
	c.t.Helper()
	cmd := exec.Command(proctest.Build(c.t, proctest.Prime), args...)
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
	for _, p := range c.running {
		p.Kill()
	}
	c.clients, c.running = nil, nil
}

// connect returns the replica's own client, at its machine.
func (c *cluster) connect(id int) *control.Client {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	client, err := control.Dial(ctx, c.replica(id))
	if err != nil {
		c.t.Fatalf("r%d does not answer: %v", id, err)
	}
	return client
}

// send submits an update at a replica. The channel has its outcome.
func (c *cluster) send(id int) <-chan control.Outcome {
	c.t.Helper()
	outcome, err := c.clients[id-1].Send([]byte("update"))
	if err != nil {
		c.t.Fatalf("r%d: %v", id, err)
	}
	return outcome
}

// executed waits until an update is executed that was sent at a replica.
func (c *cluster) executed(id int, outcome <-chan control.Outcome) {
	c.t.Helper()
	select {
	case o := <-outcome:
		if o.Err != nil {
			c.t.Fatalf("an update at r%d: %v", id, o.Err)
		}
	case <-time.After(patience):
		c.t.Fatalf("an update at r%d is not executed", id)
	}
}

// submitAt submits an update at each of these replicas, and waits until all are executed.
func (c *cluster) submitAt(ids ...int) {
	c.t.Helper()
	var under []<-chan control.Outcome
	for _, id := range ids {
		under = append(under, c.send(id))
	}
	for i, id := range ids {
		c.executed(id, under[i])
	}
}
