package replica

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/conf/peerinfo"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/server/monitor"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/health"
	"github.com/primebft/prime/transport"
)

// Replicas with different addresses or operators in their files order updates normally, but refuse each other's key
// rotations. So each replica compares its files with its peers' reports, and warns.
// For applications, see applications.go. The reports also show which peers are connected but unavailable.

const (
	// compareEvery is how often a peer is asked that had no difference. One that had is asked every lookEvery.
	compareEvery = 20 * time.Second
	// compareGap is the least time between two comparisons with a peer. It bounds the log lines that a peer can cause.
	compareGap = 2 * time.Second
	// compareSoon is the first delay after the start of an epoch, or after a peer has not answered. It doubles.
	compareSoon = 100 * time.Millisecond
	// maxEntries is how many differing addresses a warning names for one peer.
	maxEntries = 3
)

const (
	addressesRemedy = "Key rotation can fail while addresses differ, so a replica that loses its disk may not rejoin: " +
		"write the same addresses into " + config.ClusterFile + " of all replicas, and restart those that you edit"
	operatorsRemedy = "Reconfiguration and key rotation can fail while operators differ: give all replicas the same " +
		reconfig.OperatorsFile
)

// comparison holds the differences between a replica and its peers in one epoch. It is safe for concurrent use.
type comparison struct {
	opening   *opening
	cfg       *config.Config
	digest    membership.Digest
	hashes    []peerinfo.AddressHashes
	conflicts func(delivery.Kind) bool   // see Node.ConflictsWith; nil: no kind does
	links     func(peer, links int) bool // see Node.NotePeerLinks; may be nil

	mu    sync.Mutex
	peers []comparedPeer // in the order of cfg.Cluster.Replicas
}

// comparedPeer is the result of the last comparison with one peer. Its texts contain nothing that the peer has sent.
type comparedPeer struct {
	addresses, operators string        // how they differ; empty: they do not, or it is unknown
	unconfirmed          string        // a difference of operators in the last report
	kind                 delivery.Kind // of its application
	application          string        // how that conflicts
	builtIn              string        // see otherBuiltIn
	down                 bool          // it is not connected
	unavailable          bool          // by its own report

	comparedAt, askAt time.Time
	retry             time.Duration
}

func newComparison(o *opening, cfg *config.Config) *comparison {
	o.lacks.End(health.PeerAddresses) // a new epoch replaces both files
	o.lacks.End(health.PeerOperators)
	o.lacks.End(health.PeerApplication)
	c := &comparison{opening: o, cfg: cfg, digest: cfg.Cluster.Digest(), hashes: peerinfo.HashAddresses(&cfg.Cluster),
		peers: make([]comparedPeer, len(cfg.Cluster.Replicas))}
	c.countBuiltIns() // the replica alone may be a quorum
	return c
}

// comparePeers returns the function that compares the replica with its peers until ctx ends. The reports that the
// lifecycle fetches count too, so a new cluster shows its differences when it becomes ready. Call it before the
// lifecycle runs.
func (r *Replica) comparePeers(ctx context.Context, t *epochRuntime) func() {
	c := newComparison(r.opening, &t.cfg)
	c.conflicts, c.links = t.node.ConflictsWith, t.node.NotePeerLinks
	t.comparison.Store(c)
	if !r.opening.answers(t.cfg) || r.opening.Transport != nil {
		return func() {}
	}
	observe := func(p membership.Peer, report *membership.Report) { c.observe(time.Now(), p, report) }
	t.lifecycle.Observe = observe
	return func() {
		for wait := compareSoon; ; wait = min(2*wait, lookEvery) {
			if r.opening.results.undecided() { // clients may be waiting
				wait = compareSoon
			}
			if chans.Sleep(ctx, wait) != nil {
				return
			}
			r.opening.fetchReports(ctx, t.cfg, c.due(time.Now(), t.node.Peers()), lookEvery, observe)
		}
	}
}

// due returns the connected peers to ask now.
func (c *comparison) due(now time.Time, links []transport.Peer) (peers []membership.Peer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, r := range membership.PeersOf(&c.cfg.Cluster) {
		p := &c.peers[i]
		p.down = !slices.ContainsFunc(links, func(l transport.Peer) bool { return l.ID == r.ID && l.Connected })
		switch {
		case p.down:
			p.askAt, p.retry = time.Time{}, 0 // it may restart with other files
		case !now.Before(p.askAt):
			p.retry = min(max(2*p.retry, compareSoon), compareEvery)
			p.askAt = now.Add(p.retry)
			peers = append(peers, r)
		}
	}
	return peers
}

// fetchReports asks each peer once for its report, and waits until all have answered or timed out. It calls got
// concurrently, once for each answer. It keeps no connection open.
func (o *opening) fetchReports(ctx context.Context, cfg config.Config, peers []membership.Peer, timeout time.Duration,
	got func(membership.Peer, *membership.Report)) {
	requests := o.newRequests(cfg)
	defer requests.Close()
	var asking sync.WaitGroup
	for _, p := range peers {
		asking.Go(func() {
			q := membership.Question{Topic: membership.AskReport, To: p}
			if a := requests.Ask(ctx, &membership.Request{Question: q, Patience: timeout}); a.Err == nil {
				got(p, a.Report)
			}
		})
	}
	asking.Wait()
}

// observe compares a report with the replica's files, if it is from an authenticated peer in the same epoch.
func (c *comparison) observe(now time.Time, from membership.Peer, report *membership.Report) {
	i := slices.IndexFunc(c.cfg.Cluster.Replicas, func(r config.Replica) bool { return string(r.PublicKey) == from.Key })
	if i < 0 || report.Config != c.digest {
		return
	}
	operators := c.otherOperators(report.Operators) // reads a file, so not under the lock
	isolated := c.links != nil && c.links(c.cfg.Cluster.Replicas[i].ID, len(report.Connected))
	c.mu.Lock()
	defer c.mu.Unlock()
	p := &c.peers[i]
	p.unavailable = monitor.Condition(report.Health).Down()
	askSoon := p.unavailable || isolated
	if askSoon {
		p.askAt = now
	}
	if now.Sub(p.comparedAt) < compareGap {
		return
	}
	was := *p
	*p = comparedPeer{addresses: c.otherAddresses(report.Addresses), unconfirmed: operators, comparedAt: now,
		askAt: now.Add(compareEvery), unavailable: was.unavailable}
	if was.unconfirmed != "" { // one report is not enough: a peer rewrites operators.toml while its epoch begins
		p.operators = operators
	}
	if kind := delivery.Kind(report.Application); kind.Describe() != "" {
		p.kind, p.application = kind, c.otherApplication(kind)
	}
	p.builtIn = c.otherBuiltIn(report)
	if p.builtIn != "" {
		p.application = p.builtIn
	}
	c.countBuiltIns()
	if p.application != was.application {
		c.warn(health.PeerApplication, applicationRemedy, func(p *comparedPeer) string { return p.application })
	}
	if p.addresses != "" || operators != "" || p.application != "" || report.Application == unattached || askSoon {
		p.askAt = now.Add(compareGap)
	}
	if p.addresses != was.addresses {
		c.warn(health.PeerAddresses, addressesRemedy, func(p *comparedPeer) string { return p.addresses })
	}
	if p.operators != was.operators {
		c.warn(health.PeerOperators, operatorsRemedy, func(p *comparedPeer) string { return p.operators })
	}
}

// unavailablePeers returns Status.UnavailablePeers. c may be nil.
func (c *comparison) unavailablePeers() []int {
	ids := []int{}
	if c == nil {
		return ids
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, r := range c.cfg.Cluster.Replicas {
		if c.peers[i].unavailable {
			ids = append(ids, r.ID)
		}
	}
	return ids
}

// otherAddresses describes where a peer's addresses differ.
func (c *comparison) otherAddresses(theirs []peerinfo.AddressHashes) string {
	if len(theirs) != len(c.hashes) {
		return ""
	}
	var entries []string
	for i, r := range c.cfg.Cluster.Replicas {
		if theirs[i].Peers != c.hashes[i].Peers {
			entries = append(entries, fmt.Sprintf("peers of r%d (here %q)", r.ID, r.PeerAddress))
		}
		if theirs[i].Clients != c.hashes[i].Clients {
			entries = append(entries, fmt.Sprintf("clients of r%d (here %q)", r.ID, r.ClientAddress))
		}
	}
	if len(entries) == 0 {
		return ""
	}
	if more := len(entries) - maxEntries; more > 0 {
		entries = append(entries[:maxEntries], fmt.Sprintf("and %d more", more))
	}
	return "other addresses for " + strings.Join(entries, ", ")
}

// otherOperators describes how a peer's operators differ; nil stands for a missing or unreadable file.
func (c *comparison) otherOperators(theirs *reconfig.Operators) string {
	own, err := c.opening.reportedOperators(c.cfg)
	switch {
	case theirs == nil && err != nil:
		return ""
	case theirs == nil:
		return "no readable " + reconfig.OperatorsFile
	case err != nil:
		return "operators, and this replica has no readable " + reconfig.OperatorsFile
	case theirs.Quorum != own.Quorum:
		return fmt.Sprintf("another quorum of operators (here %d)", own.Quorum)
	case !bytes.Equal(theirs.Encode(), own.Encode()):
		return "other operator keys, or the same in another order"
	}
	return ""
}

// warn updates one health warning, in which peers with the same difference are named together. The caller holds mu.
func (c *comparison) warn(name, remedy string, difference func(*comparedPeer) string) {
	var texts []string
	peers := map[string][]string{}
	for i, r := range c.cfg.Cluster.Replicas {
		if text := difference(&c.peers[i]); text != "" {
			if peers[text] == nil {
				texts = append(texts, text)
			}
			peers[text] = append(peers[text], fmt.Sprint("r", r.ID))
		}
	}
	if len(texts) == 0 {
		c.opening.lacks.End(name)
		return
	}
	for i, text := range texts {
		verb := " has "
		if len(peers[text]) > 1 {
			verb = " have "
		}
		texts[i] = strings.Join(peers[text], ", ") + verb + text
	}
	text := strings.Join(texts, "; ") + ". " + remedy
	if slices.ContainsFunc(c.opening.lacks.All(), func(t health.Trouble) bool { return t.Name == name }) {
		c.opening.Log.Warn("health warning changed", "trouble", name, "what", text) // Begin logs only the first text
	}
	c.opening.lacks.Begin(name, text)
}
