package lab

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/primebft/prime/internal/lab/chart"
	"github.com/primebft/prime/internal/lab/scenario"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/sys/figures"
	"github.com/primebft/prime/transport"
	"github.com/primebft/prime/transport/overlay"
)

// report is what became of the network between the two times at which it was looked at.
func (n *network) report() *scenario.NetworkReport {
	seconds := n.after.at.Sub(n.before.at).Seconds()
	r := &scenario.NetworkReport{}
	for _, s := range n.top.Sites {
		r.Sites = append(r.Sites, s.Name)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, v := range n.top.Nodes {
		s, answers := n.after.statuses[v.ID]
		node := scenario.NodeReport{ID: v.ID, Site: v.Site, Attack: n.attacks[v.ID], Down: !answers,
			Muted: append([]int{}, s.Muted...)}
		if used, before := n.after.used[v.ID], n.before.used[v.ID]; used > before {
			node.CPUShare = round3((used - before).Seconds() / seconds)
		}
		r.Nodes = append(r.Nodes, node)
	}
	for i := range n.top.Links {
		r.Links = append(r.Links, n.link(&n.top.Links[i], seconds))
	}
	return r
}

func round3(x float64) float64 { return float64(int64(x*1000+0.5)) / 1000 }

// link is one link. The caller holds mu.
func (n *network) link(l *topology.Link, seconds float64) scenario.NetworkLinkReport {
	r := scenario.NetworkLinkReport{Nodes: [2]int{l.A, l.B}, LeastMS: figures.Milliseconds(l.Least),
		Blame: []scenario.LinkBlamer{}}
	var packets, lost uint64
	for _, way := range [][2]int{{l.A, l.B}, {l.B, l.A}} {
		before, after := end(n.before.statuses[way[0]], way[1]), end(n.after.statuses[way[0]], way[1])
		if after.SentBytes < before.SentBytes {
			before = transport.Peer{} // the node has started anew
		}
		r.Bits += 8 * float64(after.SentBytes-before.SentBytes) / seconds
		packets += after.Packets - min(before.Packets, after.Packets)
		lost += after.Lost - min(before.Lost, after.Lost)
		if slices.Contains(n.after.statuses[way[0]].Muted, way[1]) {
			r.Blame = append(r.Blame, scenario.LinkBlamer{By: way[0],
				Says: fmt.Sprintf("n%d forwards forged messages", way[1])})
		}
		if t, ok := n.trouble(way[0], way[1]); ok {
			b := scenario.LinkBlamer{By: way[0], Says: fmt.Sprintf("it takes %.0f ms", t.LatencyMS), MS: t.LatencyMS}
			if t.Down {
				b.Says, r.Down = "it is down", true
			}
			r.Blame = append(r.Blame, b)
		}
	}
	if packets > 0 {
		r.Lost = round3(float64(lost) / float64(packets))
	}
	r.Bits = float64(int64(r.Bits))
	return r
}

// end is one end of a link.
func end(s overlay.Status, peer int) transport.Peer {
	for _, p := range s.Links {
		if p.ID == peer {
			return p
		}
	}
	return transport.Peer{}
}

// trouble is what a node says of its link to another one, as any node has heard it. The caller holds mu.
func (n *network) trouble(by, with int) (overlay.Trouble, bool) {
	for _, v := range n.top.Nodes {
		for _, t := range n.after.statuses[v.ID].Troubles {
			if t.By == by && t.With == with {
				return t, true
			}
		}
	}
	return overlay.Trouble{}, false
}

// Colours of the map.
const (
	mapGrey = -1
	mapBad  = 1
)

// drawNetwork draws the network at the end of a run.
func drawNetwork(r *scenario.NetworkReport, file string) error {
	figure := &chart.Network{Title: "The network at the end of the run", Marks: map[int]int{},
		Notes: []string{"links show traffic in both directions; red: a node reports the link as faulty, with its " +
			"latency if known",
			"red nodes were compromised, or are down"}}
	for _, site := range r.Sites {
		p := chart.Place{Name: site}
		for _, v := range r.Nodes {
			if v.Site != site {
				continue
			}
			p.Nodes = append(p.Nodes, v.ID)
			switch {
			case v.Attack != "":
				figure.Marks[v.ID] = mapBad
				p.Note += fmt.Sprintf("n%d: %s  ", v.ID, v.Attack)
			case v.Down:
				figure.Marks[v.ID] = mapBad
				p.Note += fmt.Sprintf("n%d: down  ", v.ID)
			}
		}
		figure.Sites = append(figure.Sites, p)
	}
	site := map[int]string{}
	for _, v := range r.Nodes {
		site[v.ID] = v.Site
	}
	for _, l := range r.Links {
		j := chart.Join{From: l.Nodes[0], To: l.Nodes[1], Colour: mapGrey}
		if len(l.Blame) > 0 {
			j.Colour, j.Strong = mapBad, true
		}
		switch {
		case site[j.From] == site[j.To]: // there is no room inside a site
		case l.Down:
			j.Label = "down"
		default:
			j.Label = rate(l.Bits) + blamed(&l)
		}
		figure.Links = append(figure.Links, j)
	}
	return figure.Save(file)
}

// blamed is the worst that a node says of the latency of a link, if any says something.
func blamed(l *scenario.NetworkLinkReport) string {
	worst := 0.0
	for _, b := range l.Blame {
		worst = max(worst, b.MS)
	}
	if worst == 0 {
		return ""
	}
	return fmt.Sprintf(", %.0f ms", worst)
}

// printNetwork writes how long updates took, and how the nodes and their links are.
func printNetwork(out io.Writer, r *scenario.Report) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "\nsince the last event\tupdates\tmean\tmedian\t90 %\t99 %\t99.8 %\tlongest\t")
	for _, row := range []struct {
		name string
		*scenario.SteadyReport
	}{{"real processes here", r.Steady}, {"in virtual time", r.Virtual}} {
		if s := row.SteadyReport; s != nil {
			fmt.Fprintf(w, "%s\t%d\t%.1f ms\t%.1f ms\t%.1f ms\t%.1f ms\t%.1f ms\t%.1f ms\t\n", row.name,
				s.Updates, s.MeanMS,
				s.P50MS, s.P90MS, s.P99MS, s.P998MS, s.MaxMS)
		}
	}
	if r.Virtual != nil {
		fmt.Fprintln(w, "published for Spire, without faults\t1080000\t56.5 ms\t56.5 ms\t\t\t71.6 ms\t\t")
	}
	_ = w.Flush()
	fmt.Fprintln(out, "(of replicas that were running, correct and connected)")
	w = tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "\nnode\tsite\tCPU\tstate")
	for _, n := range r.Network.Nodes {
		state := cmp.Or(n.Attack, "correct")
		if n.Down {
			state = "down"
		}
		fmt.Fprintf(w, "n%d\t%s\t%.0f %%\t%s\n", n.ID, n.Site, 100*n.CPUShare, state)
	}
	fmt.Fprintln(w, "\nlink\ttraffic\tlost\tblame")
	for _, l := range r.Network.Links {
		var blame []string
		for _, b := range l.Blame {
			blame = append(blame, fmt.Sprintf("n%d: %s", b.By, b.Says))
		}
		fmt.Fprintf(w, "n%d - n%d\t%s\t%.1f %%\t%s\n", l.Nodes[0], l.Nodes[1], rate(l.Bits), 100*l.Lost,
			strings.Join(blame, "; "))
	}
	_ = w.Flush()
}

// rate is bits/s for people.
func rate(bits float64) string {
	if bits >= 1e6 {
		return fmt.Sprintf("%.1f Mbit/s", bits/1e6)
	}
	return fmt.Sprintf("%.0f kbit/s", bits/1e3)
}
