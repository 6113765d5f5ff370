package config

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/primebft/prime/internal/proto/feature"
)

// With f+k replicas down, ordering and the view change need every remaining replica, so the slowest or most lenient
// node.toml sets the pace of the whole cluster. Validate accepts what earlier releases accepted; the table below
// narrows that to values with which one correct replica cannot harm the others.

// safeRange is the verdict on one setting of node.toml.
type safeRange struct {
	setting string
	// within returns the safe range. It may depend on the settings of earlier rows. Nil: every valid value is safe.
	within func(n *Node) interval
	// reason is the harm of a value outside the range, or why no value does harm.
	reason string
}

const (
	maxPacing = time.Second     // longest interval for which a replica may hold back a protocol message
	maxGrace  = 5 * time.Second // largest value of each of the two terms of the turnaround limit

	delaysQuorum = "a longer interval delays every update while the quorum needs this replica"
	ownClients   = "affects only the clients of this replica, which can use other replicas"
	reachability = "decides only whether this replica is reachable"
	sameApp      = "must be equal at all replicas; `prime config check` compares the replicas in a cluster's directory"
)

// safeRanges has one row for each of nodeSettings. The values in use, the warning at start and the report of Check
// all come from it. Within these ranges, a replica allows a leader at most 10 s, or suspect.k_lat round trips plus 5 s
// if that is more. Stricter [suspect] values do no harm, because one vote cannot replace a leader.
var safeRanges = []safeRange{
	{"preset", nil, "every preset is within all safe ranges"},
	{"id", nil, "must match the replica's key"},
	{"listen_peers", nil, reachability},
	{"listen_clients", nil, reachability},
	{"app.kind", nil, sameApp},
	{"app.socket", nil, "decides only where the application connects"},
	{"app.store_bytes", nil, sameApp},

	{"timing.request", func(n *Node) interval { return spans(&n.Timing.Request, 0, maxPacing) },
		"a longer interval delays every update that this replica introduces"},
	{"timing.ack", func(n *Node) interval { return spans(&n.Timing.Ack, 0, maxPacing) }, delaysQuorum},
	{"timing.summary", func(n *Node) interval { return spans(&n.Timing.Summary, 0, maxPacing) }, delaysQuorum},
	{"timing.matrix", func(n *Node) interval { return spans(&n.Timing.Matrix, 0, maxPacing) },
		"a longer interval lets a faulty leader delay updates unnoticed"},
	{"timing.propose", func(n *Node) interval { return spans(&n.Timing.Propose, 0, maxPacing) },
		"a longer interval delays every update while this replica leads, and lets a faulty leader do the same"},
	{"timing.retransmit",
		func(n *Node) interval { return spans(&n.Timing.Retransmit, 100*time.Millisecond, 5*time.Second) },
		"one lost message can stall the cluster for this long, and a shorter interval fills the links with repeats"},
	{"timing.fetch", func(n *Node) interval { return spans(&n.Timing.Fetch, 10*time.Millisecond, maxPacing) },
		"one missing request can stall the cluster for this long, and a shorter interval lifts the rate limit on " +
			"answers to faulty replicas"},
	{"timing.recon", nil, "a replica that gets no fragments fetches the request after its own `timing.fetch`"},
	{"timing.drain", nil, "delays only the shutdown of this replica"},

	{"suspect.k_lat", func(n *Node) interval { return numbers(&n.Suspect.KLat, 1, 10) },
		"the view change needs this replica's vote, so a larger factor keeps a slow or dead leader in place"},
	{"suspect.floor", func(n *Node) interval {
		most := time.Duration(float64(maxGrace) / n.Suspect.KLat).Truncate(time.Millisecond)
		return spans(&n.Suspect.Floor, time.Millisecond, most)
	}, "this replica delays a view change by suspect.k_lat times this value, and that product must not exceed 5s"},
	// A replica answers 16 pings of a peer in each of its own intervals, so no two intervals may differ by that factor.
	{"suspect.ping", func(n *Node) interval { return spans(&n.Suspect.Ping, 100*time.Millisecond, time.Second) },
		"without pings this replica never votes against a dead leader, and replicas with very different intervals " +
			"drop each other's pings"},
	{"suspect.check", func(n *Node) interval { return spans(&n.Suspect.Check, time.Millisecond, n.Suspect.Ping) },
		"this replica delays a view change by this interval, which must not exceed suspect.ping"},
	{"suspect.delta", func(n *Node) interval {
		return spans(&n.Suspect.Delta, n.Timing.Propose+n.Suspect.Check+time.Millisecond, maxGrace)
	}, "the view change waits this long for this replica's vote, and a correct leader needs more than " +
		"timing.propose plus suspect.check"},
	{"suspect.window", func(n *Node) interval { return spans(&n.Suspect.Window, 2*time.Second, time.Minute) },
		"a longer window delays the end of a view that cannot order, and a shorter one forgets that a leader is slow"},
	{"suspect.max_stall", func(n *Node) interval { return spans(&n.Suspect.MaxStall, 0, n.Suspect.Window) },
		"above suspect.window, a replica that is short of CPU time never reports a slow leader"},
	{"suspect.overdue",
		func(n *Node) interval { return spans(&n.Suspect.Overdue, time.Millisecond, n.Suspect.Window/4) },
		"with 0s, or more than a quarter of suspect.window, this replica keeps a persistently slow leader in place"},

	{"network.rate_bits", func(n *Node) interval { return rates(&n.Network.RateBits, 256_000) },
		"a lower rate delays this replica's votes by seconds while the quorum needs them"},
	{"network.uplink_bits", func(n *Node) interval { return rates(&n.Network.UplinkBits, 1_000_000) },
		"a lower rate delays this replica's votes by seconds while the quorum needs them"},
	{"network.reader_bits", func(n *Node) interval { return rates(&n.Network.ReaderBits, 256_000) },
		"at a lower rate, followers and backups take this replica for a silent one"},
	{"network.recon_share", func(n *Node) interval { return numbers(&n.Network.ReconShare, 0.01, 0.75) },
		"with a larger share, repair traffic that a faulty replica causes displaces this replica's votes"},
	{"network.budget_bytes", func(n *Node) interval { return sizes(&n.Network.BudgetBytes, mib, 1<<30) },
		"a smaller queue drops the checkpoint blocks and catch-up segments that other replicas need"},
	{"network.dial_min", func(n *Node) interval { return spans(&n.Network.DialMin, time.Millisecond, 30*time.Second) },
		"a longer pause keeps replicas disconnected after the network has recovered"},
	{"network.dial_max", func(n *Node) interval { return spans(&n.Network.DialMax, time.Millisecond, 30*time.Second) },
		"a longer pause keeps replicas disconnected after the network has recovered"},
	{"network.handshake", func(n *Node) interval { return spans(&n.Network.Handshake, time.Second, time.Minute) },
		"a shorter timeout cuts off correct replicas, and a longer one delays reconnection after a lost handshake"},
	{"network.handshake_rate", func(n *Node) interval { return numbers(&n.Network.HandshakeRate, 1, 100) },
		"a lower rate refuses correct replicas that reconnect, and a higher one lets a faulty replica use up the CPU"},
	{"network.client_conns", nil, "this replica is unavailable to clients beyond the limit; operators and replicas " +
		"have connections of their own"},
	{"network.client_handshake",
		func(n *Node) interval { return ordered(&n.Network.ClientHandshake, 64, 1<<16, strconv.Itoa) },
		"with fewer, reconnecting clients displace the handshakes of operators and readers that need this replica"},
	{"network.dscp", nil, "only marks the packets of this replica"},
	{"network.datagrams", nil, "two replicas use TLS unless datagrams get through between them"},
	{"network.overlay", nil, reachability},
	{"network.direct", nil, reachability},

	{"queues.submit_bytes", nil, ownClients},
	{"queues.request_bytes", nil, "sizes only what this replica sends; it accepts what the cluster's limits allow"},
	{"queues.deliver_bytes", nil, "a full queue pauses this replica until its application has caught up"},
	{"queues.ingress_bytes", nil, "a full queue pauses the reading of one peer, and an empty one takes any message"},
	{"queues.history_bytes", func(n *Node) interval { return sizes(&n.Queues.HistoryBytes, MinHistoryBytes, 64<<30) },
		"a replica that is behind needs f+1 peers that still hold what it missed (a write-ahead log from rules 1 " +
			"or release 2 keeps a smaller value until the next epoch)"},
	{"queues.reply_bytes", nil, ownClients},
	{"queues.watch_bytes", nil, ownClients},
	{"crypto.workers", nil, "one thread serves all peers in turn, and additional threads stay idle"},
	{"crypto.cache", nil, "a miss costs one more verification with the same result"},
	{"storage.mode", nil, "decides only whether this replica can restart"},
	{"storage.max_bytes", nil, "a replica shortens a small log more often, and stops with an error if it cannot"},
	{"transfer.strategy", nil, "it has no effect"},
	{"transfer.variant", nil, "it has no effect"},
	{"admin.listen", nil, "the endpoint is read-only and rate-limited"},
}

// interval is a safe range that is bound to one field.
type interval struct {
	text    string // for people: "100ms to 1s"
	outside bool   // the field's value is outside the range
	clamp   func() // sets the field to the nearest value within the range
}

func ordered[T cmp.Ordered](p *T, least, most T, text func(T) string) interval {
	return interval{text: text(least) + " to " + text(most), outside: *p < least || *p > most,
		clamp: func() { *p = min(max(*p, least), most) }}
}

func spans(p *time.Duration, least, most time.Duration) interval {
	return ordered(p, least, most, spanText)
}

func sizes(p *int, least, most int) interval { return ordered(p, least, most, sizeText) }

func numbers(p *float64, least, most float64) interval {
	return ordered(p, least, most, func(x float64) string { return number{p: &x}.literal() })
}

// rates is the range of a rate, where 0 means no limit.
func rates(p *int64, least int64) interval {
	return interval{text: "0, or at least " + strconv.FormatInt(least, 10), outside: *p != 0 && *p < least,
		clamp: func() { *p = max(*p, least) }}
}

// Safe returns the settings that a replica uses when it is given n, which must be valid, and one Problem for each
// setting that differs from n. A value with which one replica could stall the cluster or prevent a view change is
// replaced by the nearest safe value; a duration of 0 that would turn a check off is replaced by that of the preset.
func (n Node) Safe() (Node, []*Problem) {
	preset, _ := n.Preset.Node()
	var problems []*Problem
	for _, row := range safeRanges {
		if row.within == nil {
			continue
		}
		safe := row.within(&n)
		if !safe.outside {
			continue
		}
		s := nodeSettings[slices.IndexFunc(nodeSettings, func(s setting[Node]) bool { return s.path() == row.setting })]
		given := s.at(&n).literal()
		if d, ok := s.at(&n).(span); ok && *d.p == 0 {
			*d.p = *s.at(&preset).(span).p
		}
		safe.clamp()
		problems = append(problems, fault(row.setting, "write a value in the safe range, "+safe.text,
			"%s is unsafe, and the replica uses %s: %s", given, s.at(&n).literal(), row.reason))
	}
	return n, named(NodeFile, problems)
}

// Safe returns c with the settings of Node.Safe, and the problems that matter under the cluster's rules.
func (c Config) Safe() (Config, []*Problem) {
	var problems []*Problem
	c.Node, problems = c.Node.Safe()
	// Rules 1 ignore this setting, and programs that were written for release 1 leave it 0.
	return c, slices.DeleteFunc(problems, func(p *Problem) bool {
		return p.Field == "suspect.overdue" && !feature.OverdueLeaders.In(c.Cluster.Rules)
	})
}

// unsafeSettings reports the settings in the replica's directory that Safe replaces, with their lines.
func (c Config) unsafeSettings() error {
	_, problems := c.Safe()
	for _, p := range problems {
		p.File = filepath.Join(c.Dir, NodeFile)
		p.Line = lineOf(p)
	}
	return join(problems)
}

// sameApplication reports a built-in application that computes other results than that of the replica first.
func (c Config) sameApplication(first Config) error {
	own, other := c.Node.App, first.Node.App
	p := &Problem{File: filepath.Join(c.Dir, NodeFile), Remedy: "use the same value at all replicas"}
	switch {
	case own.Kind != other.Kind:
		p.Field, p.What = "app.kind", fmt.Sprintf("%q differs from %q", own.Kind, other.Kind)
	case own.Kind == "store" && own.StoreBytes != other.StoreBytes:
		p.Field, p.What = "app.store_bytes", sizeText(own.StoreBytes)+" differs from "+sizeText(other.StoreBytes)
	default:
		return nil
	}
	p.What += fmt.Sprintf(" at r%d, so the two replicas compute different results", first.Node.ID)
	p.Line = lineOf(p)
	return p
}

// MinHistoryBytes is the smallest safe value of queues.history_bytes.
const MinHistoryBytes = 16 << 20
