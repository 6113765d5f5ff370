package config

import (
	"cmp"
	"crypto/ed25519"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/primebft/prime/internal/proto/claim"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sys/address"
)

// The files of a cluster folder and of a replica's folder.
const (
	ClusterFile = "cluster.toml" // in both: the same everywhere
	NodeFile    = "node.toml"    // in a replica's folder
	KeyFile     = "replica.key"  // in a replica's folder: the private key, mode 0600; or which device has it
	ShareFile   = "share.key"    // in a replica's folder, if proofs are threshold signatures: its key share, mode 0600
)

// Group is the sizes of the cluster's group.
func (c Cluster) Group() (group.Group, error) { return group.New(c.F, c.K) }

// Replica finds a replica by its id.
func (c Cluster) Replica(id int) (Replica, bool) {
	for _, r := range c.Replicas {
		if r.ID == id {
			return r, true
		}
	}
	return Replica{}, false
}

// Validate names every fault of the configuration, joined; each is a *Problem. It needs no files; Load checks those
// too.
func (c Config) Validate() error {
	problems := named(ClusterFile, Problems(c.Cluster.Validate()))
	problems = append(problems, named(NodeFile, Problems(c.Node.Validate()))...)
	return join(append(problems, c.crossCheck()...))
}

// crossCheck finds where the cluster, the node and the key do not fit each other.
func (c Config) crossCheck() []*Problem {
	if c.Node.ID < 1 {
		return nil // already a fault of the node
	}
	self, ok := c.Cluster.Replica(c.Node.ID)
	if !ok {
		return named(NodeFile, []*Problem{fault("id", "write the id of a replica in "+ClusterFile,
			"r%d is not a replica of cluster %q", c.Node.ID, short(c.Cluster.Name))})
	}
	var problems []*Problem
	peers, clients := c.Node.listen(self)
	if address.Same(peers) == address.Same(clients) {
		problems = append(problems, named(NodeFile, []*Problem{fault("listen_clients", "use another port",
			"replicas and clients would both be served at %s", peers)})...)
	}
	if admin := address.Same(c.ListenAdmin()); admin == address.Same(peers) || admin == address.Same(clients) {
		problems = append(problems, named(NodeFile, []*Problem{fault("admin.listen", "use another port",
			"%s is also the address for replicas or clients", admin)})...)
	}
	problems = append(problems, named(NodeFile, slices.Concat(c.checkRoom(), c.checkMemory()))...)
	problems = append(problems, c.checkShare(self)...)
	own, field := Permanent{Key: c.Key, Device: c.Device}, "public_key"
	if c.Device != nil {
		field = "device_key"
	} else if len(c.Key) != ed25519.PrivateKeySize {
		return append(problems, &Problem{File: KeyFile, What: "there is no private key", Remedy: "make one with prime keygen"})
	}
	if !c.Speaks() && !own.Of(self) {
		remedy := "put the right key there, or correct id in " + NodeFile
		if slices.ContainsFunc(c.Cluster.Replicas, func(r Replica) bool { return len(r.DeviceKey) > 0 }) {
			remedy += "; if its device_key has changed and you did not move the key, replace the replica"
		}
		problems = append(problems, &Problem{File: KeyFile,
			What: fmt.Sprintf("wrong key: it does not belong to the %s of r%d in %s", field, self.ID,
				ClusterFile),
			Remedy: remedy})
	}
	return problems
}

// checkRoom finds queues of the node that could never hold the largest message or update of the cluster.
func (c Config) checkRoom() []*Problem {
	const header = 256 // more than what a request adds to each update
	limits := c.Cluster.Limits
	message := 2 * (limits.RequestBytes + header*limits.RequestUpdates) // evidence carries two requests
	n := len(c.Cluster.Replicas)
	message = max(message, (max(2*limits.OrdinalWindow, limits.OrdinalWindow+16)+2)*(n+1)*384) // a report carries as many certificates of n signers each

	// Evidence may carry two proposals.
	if feature.Offers.In(c.Cluster.Rules) {
		message = max(message, 2*(cmp.Or(limits.NamedBytes, 128*kib)+2*(n+1)*384))
	}
	var problems []*Problem
	for _, q := range []struct {
		field       string
		bytes, need int
		what        string
	}{
		{"network.budget_bytes", c.Node.Network.BudgetBytes, message, "the largest message"},
		{"queues.ingress_bytes", c.Node.Queues.IngressBytes, message, "the largest message"},
		{"queues.submit_bytes", c.Node.Queues.SubmitBytes, limits.UpdateBytes + header, "the largest update"},
		{"queues.deliver_bytes", c.Node.Queues.DeliverBytes, limits.UpdateBytes + header, "the largest update"},
		{"queues.watch_bytes", c.Node.Queues.WatchBytes, limits.UpdateBytes + header, "the largest update"},
	} {
		if q.bytes < q.need {
			problems = append(problems, fault(q.field, "make it at least "+sizeText(q.need)+", or lower the limits in "+ClusterFile,
				"%s is too small for %s of this cluster", sizeText(q.bytes), q.what))
		}
	}
	return problems
}

// listen is where the node listens.
func (n Node) listen(self Replica) (peers, clients string) {
	peers, clients = n.ListenPeers, n.ListenClients
	if peers == "" {
		peers = self.PeerAddress
	}
	if clients == "" {
		clients = self.ClientAddress
	}
	return peers, clients
}

// Listen is where the replica listens for peers and for clients: what its node.toml says, else the addresses that the
// cluster knows.
func (c Config) Listen() (peers, clients string) {
	self, _ := c.Cluster.Replica(c.Node.ID)
	return c.Node.listen(self)
}

// adminStep is how far the port for operators is from the one for replicas, unless it is configured. Replicas on one
// machine have different ones then, and replicas with a machine each the same.
const adminStep = 1000

// ListenAdmin is where the replica listens for operators, empty if nowhere: what its node.toml says, else an address
// that only this machine reaches.
func (c Config) ListenAdmin() string {
	switch at := c.Node.Admin.Listen; at {
	case AdminOff:
		return ""
	case "":
		peers, _ := c.Listen()
		_, port, _ := address.Split(peers)
		if port += adminStep; port > 65535 {
			port -= 2 * adminStep
		}
		return net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
	default:
		return at
	}
}

// named says which file faults belong to.
func named(file string, problems []*Problem) []*Problem {
	for _, p := range problems {
		p.File = file
	}
	return problems
}

// Validate names every fault of a node's settings, joined.
func (n Node) Validate() error {
	if n.Preset == "" {
		n.Preset = PresetLAN
	}
	problems := checkAll(&n, nodeSettings, "")
	if n.Network.DialMax < n.Network.DialMin {
		problems = append(problems, fault("network.dial_max", "make it at least dial_min", "%s is less than dial_min, %s",
			spanText(n.Network.DialMax), spanText(n.Network.DialMin)))
	}
	return join(append(problems, n.checkSuspect()...))
}

// checkSuspect finds where the judgement of the leader does not fit the periods with which a correct one works.
func (n Node) checkSuspect() []*Problem {
	var problems []*Problem
	s := n.Suspect
	if s.Ping == 0 {
		return nil // earlier releases accepted this with any other values; Safe replaces them
	}
	least := func(field string, got time.Duration, ok bool, remedy, what string) {
		if !ok {
			problems = append(problems, fault("suspect."+field, remedy, "%s is %s", spanText(got), what))
		}
	}
	least("delta", s.Delta, s.Delta > n.Timing.Propose+s.Check, "make it more than "+spanText(n.Timing.Propose+s.Check)+
		", or shorten timing.propose or suspect.check", "not more than timing.propose and suspect.check together: correct "+
		"leaders would be replaced")
	least("ping", s.Ping, s.Ping >= s.Check, "make it at least suspect.check",
		"less than suspect.check, "+spanText(s.Check))
	least("window", s.Window, s.Window >= s.Ping, "make it at least suspect.ping", "less than suspect.ping, "+spanText(s.Ping))
	least("max_stall", s.MaxStall, s.MaxStall <= s.Window, "make it at most suspect.window",
		"more than suspect.window, "+spanText(s.Window)+": a replica could discount pauses without limit")
	return problems
}

// checkAll checks every setting by itself.
func checkAll[T any](v *T, settings []setting[T], prefix string) []*Problem {
	var problems []*Problem
	for _, s := range settings {
		if p := s.at(v).check(); p != nil {
			p.Field = dotted(prefix, s.path())
			problems = append(problems, p)
		}
	}
	return problems
}

// Validate names every fault of a cluster's settings, joined.
func (c Cluster) Validate() error {
	problems := checkAll(&c, clusterSettings, "")
	if size := c.Limits.UpdateBytes; feature.SharedKeys.In(c.Rules) && size > 0 && size < claim.Size {
		problems = append(problems, fault("limits.update_bytes", "make it at least "+sizeText(claim.Size),
			"%s is too small for the update with which a client reserves sequence numbers", sizeText(size)))
	}
	if c.Limits.RequestBytes < c.Limits.UpdateBytes {
		problems = append(problems, fault("limits.request_bytes", "make it at least update_bytes",
			"%s is less than update_bytes, %s", sizeText(c.Limits.RequestBytes), sizeText(c.Limits.UpdateBytes)))
	}
	problems = append(problems, c.checkNamed()...)
	problems = append(problems, c.checkRulesSince()...)
	problems = append(problems, c.checkRates()...)
	if c.Limits.History < c.Limits.OrdinalWindow {
		problems = append(problems, fault("limits.history", "make it at least ordinal_window",
			"%d is less than ordinal_window, %d", c.Limits.History, c.Limits.OrdinalWindow))
	}
	if o := c.Limits.CheckpointOrdinals; o != 0 && o < c.Limits.OrdinalWindow {
		problems = append(problems, fault("limits.checkpoint_ordinals", "make it at least ordinal_window, or 0",
			"%d is less than ordinal_window, %d", o, c.Limits.OrdinalWindow))
	}
	if b := c.Limits.CheckpointBytes; b != 0 && b < mib {
		problems = append(problems, fault("limits.checkpoint_bytes", "make it at least 1MiB, or 0", "%s is less than 1MiB", sizeText(b)))
	} else if b != 0 && c.Limits.CheckpointOrdinals == 0 {
		problems = append(problems, fault("limits.checkpoint_ordinals", "write a number of ordinals, or checkpoint_bytes = 0",
			"with only a byte limit, the ordinals between checkpoints may not fit in memory"))
	}
	problems = append(problems, c.clients().check()...)
	problems = append(problems, c.checkReaders()...)
	problems = append(problems, c.checkSubmit()...)
	problems = append(problems, c.checkShares()...)
	problems = append(problems, c.checkReset()...)
	return join(append(problems, c.checkReplicas()...))
}

// checkReplicas finds what is wrong with the list of replicas: its length, ids, keys and addresses.
func (c Cluster) checkReplicas() []*Problem {
	var problems []*Problem
	g, err := c.Group()
	if err != nil {
		problems = append(problems, fault("f", "make n = 3f + 2k + 1 at most 64", "%v", err))
	} else if len(c.Replicas) != g.N() {
		problems = append(problems, fault("replica", fmt.Sprintf("list %d replicas%s", g.N(), fitting(len(c.Replicas))),
			"%d replicas are listed, but f = %d and k = %d need %d", len(c.Replicas), c.F, c.K, g.N()))
	}
	ids, keys, addresses := map[int]string{}, map[string]string{}, map[string]string{}
	for i := range c.Replicas {
		r, at := &c.Replicas[i], element("replica", i+1)
		problems = append(problems, checkAll(r, replicaSettings, at)...)
		if r.ID < 1 {
			continue
		}
		if first, again := ids[r.ID]; again {
			problems = append(problems, fault(at+".id", "number the replicas 1 to n", "%d is the id of %s too", r.ID, first))
		} else if r.ID > len(c.Replicas) {
			problems = append(problems, fault(at+".id", fmt.Sprintf("number the replicas 1 to %d", len(c.Replicas)),
				"%d is not the id of any of %d replicas", r.ID, len(c.Replicas)))
		} else if i > 0 && r.ID < c.Replicas[i-1].ID {
			problems = append(problems, fault(at+".id", "list the replicas by ascending id", "%d comes after %d", r.ID, c.Replicas[i-1].ID))
		}
		ids[r.ID] = at
		problems = append(problems, repeated(keys, string(r.PublicKey), at+".public_key", "give every replica its own key")...)
		problems = append(problems, checkWeak(at+".public_key", r.PublicKey)...)
		problems = append(problems, checkWeak(at+".identity", r.Identity)...)
		problems = append(problems, repeated(keys, string(r.Identity), at+".identity",
			"restore the original file")...)
		problems = append(problems, repeated(keys, string(r.DeviceKey), at+".device_key",
			"generate a separate key for each replica")...)
		if len(r.DeviceKey) > 0 && !feature.DeviceKeys.In(c.Rules) {
			problems = append(problems, fault(at+".device_key",
				fmt.Sprintf("change the cluster's rules first: prime change rules=%d", NewestRules),
				"rules 1 does not support hardware-backed keys"))
		}
		problems = append(problems, repeated(addresses, address.Same(r.PeerAddress), at+".peers", "use another port")...)
		problems = append(problems, repeated(addresses, address.Same(r.ClientAddress), at+".clients", "use another port")...)
	}
	return problems
}

// repeated finds a value that another field has already; an empty one is not a value.
func repeated(seen map[string]string, v, at, remedy string) []*Problem {
	if v == "" {
		return nil
	}
	if first, again := seen[v]; again {
		return []*Problem{fault(at, remedy, "it is the same as %s", first)}
	}
	seen[v] = at
	return nil
}

// fitting says for which f and k n replicas would be right.
func fitting(n int) string {
	var fits []string
	for _, g := range groups(n) {
		fits = append(fits, fmt.Sprintf("f = %d, k = %d", g.F(), g.K()))
	}
	if len(fits) == 0 {
		return ""
	}
	return fmt.Sprintf(", or for %d: %s", n, strings.Join(fits, "; or "))
}

// groups are those of n replicas, by ascending f.
func groups(n int) []group.Group {
	var all []group.Group
	for f := 0; 3*f < n; f++ {
		if rest := n - 1 - 3*f; rest%2 == 0 {
			if g, err := group.New(f, rest/2); err == nil {
				all = append(all, g)
			}
		}
	}
	return all
}
