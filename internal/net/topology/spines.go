package topology

import (
	"cmp"
	"crypto/ed25519"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/address"
	"github.com/primebft/prime/internal/sys/textfile"
)

// maxSpines is the largest spines.conf that is read, bytes.
const maxSpines = 256 << 10

// ImportSpines makes a network of the original's spines.conf. Each daemon becomes a node at a site of its own,
// with the replicas that daemons says it serves, by the daemon's address. cost is the latency that a cost of 1
// stands for; 0 keeps the ratios, and gives the cheapest link the default latency between sites.
// file is the name in messages.
func ImportSpines(file string, data []byte, cost time.Duration, daemons map[string][]int) (*Topology,
	map[int]ed25519.PrivateKey, error) {
	if len(data) > maxSpines {
		return nil, nil, &config.Problem{File: file, What: "it is larger than 256 KiB",
			Remedy: "is it the right file?"}
	}
	s := &spines{topology: Topology{Name: "spines"}, lines: map[string]int{}, hosts: listeners{}}
	text, bad := textfile.Words(data)
	if bad != nil {
		return nil, nil, &config.Problem{File: file, Line: bad.Line, What: bad.What, Remedy: bad.Remedy}
	}
	n := 0
	for line := range strings.Lines(text) {
		n++
		s.line(n, line)
	}
	if len(s.problems) == 0 && len(s.topology.Nodes) == 0 {
		s.blame(n, "Hosts", `pass the spines.conf of the C implementation, with "Hosts { … }"`, "it lists no host")
	}
	s.scale(cost)
	for i := range s.topology.Nodes {
		node := &s.topology.Nodes[i]
		node.Site = fmt.Sprintf("site-%d", node.ID)
		host := node.Addresses[0]
		s.topology.Sites = append(s.topology.Sites, Site{node.Site, daemons[host]})
		node.Addresses[0] = s.hosts.address(host)
		delete(daemons, host)
	}
	for host, replicas := range daemons {
		s.blame(0, "Hosts", "is it the file of another network?",
			"replicas %v use a daemon at %s, which is not listed", replicas, host)
	}
	var t *Topology
	var keys map[int]ed25519.PrivateKey
	err := join(s.problems)
	if err == nil {
		t, keys, err = New(s.topology)
	}
	for _, p := range config.Problems(err) {
		table, _, _ := strings.Cut(p.Field, ".")
		p.File, p.Line = file, cmp.Or(p.Line, s.lines[table])
	}
	return t, keys, err
}

// spines reads a spines.conf.
type spines struct {
	topology Topology
	lines    map[string]int // of the nodes and links
	hosts    listeners
	block    string // the one that the next words are in; "" outside
	opens    bool   // its brace is still to come
	problems []*config.Problem
}

func (s *spines) blame(line int, field, remedy, format string, args ...any) {
	if len(s.problems) < maxProblems {
		p := fault(field, remedy, format, args...)
		p.Line = line
		s.problems = append(s.problems, p)
	}
}

// scale converts the links' costs to latencies. A value out of range stays so, for New to report.
func (s *spines) scale(cost time.Duration) {
	unit, links := float64(cost), s.topology.Links
	if cost == 0 && len(links) > 0 {
		cheapest := slices.MinFunc(links, func(a, b Link) int { return cmp.Compare(a.Least, b.Least) })
		unit = float64(betweenWeight) / float64(max(1, cheapest.Least))
	}
	for i := range links {
		least := min(max(0, unit*float64(links[i].Least)), float64(2*MaxWeight))
		links[i].Least = time.Duration(least).Round(time.Microsecond)
	}
}

// line reads the words of one line. Braces may stand anywhere. Settings of the daemon have no counterpart here.
func (s *spines) line(n int, text string) {
	text = strings.NewReplacer("{", " { ", "}", " } ").Replace(text)
	words := strings.FieldsFunc(text, func(r rune) bool { return unicode.IsSpace(r) || r == ',' || r == ';' })
	for len(words) > 0 {
		switch word := strings.ToLower(words[0]); {
		case s.block == "" && (word == "hosts" || word == "edges"):
			s.block, s.opens = word, true
			words = words[1:]
		case s.block == "":
			return
		case s.opens && word != "{":
			s.blame(n, s.block, `write "{" after it`, "found %.40q", words[0])
			s.opens = false
			return
		case word == "{":
			s.opens = false
			words = words[1:]
		case word == "}":
			s.block = ""
			words = words[1:]
		default:
			end := slices.Index(words, "}")
			if end < 0 {
				end = len(words)
			}
			s.entry(n, words[:end])
			words = words[end:]
		}
	}
}

// entry reads what a line of a block says.
func (s *spines) entry(n int, words []string) {
	text := strings.Join(words, " ")
	if s.block == "hosts" {
		s.host(n, words, text)
		return
	}
	var numbers [3]int
	for i, word := range words {
		v, err := strconv.Atoi(word)
		if err != nil || len(words) != len(numbers) {
			s.blame(n, "Edges", `write "id id cost" on a line for each link`, "%.80q is not valid", text)
			return
		}
		numbers[i] = v
	}
	least := time.Duration(numbers[2]) // see scale
	l := Link{A: min(numbers[0], numbers[1]), B: max(numbers[0], numbers[1]), Least: least}
	for i := range s.topology.Links { // files with directed edges have both directions
		if known := &s.topology.Links[i]; known.A == l.A && known.B == l.B {
			known.Least = min(known.Least, l.Least)
			return
		}
	}
	s.topology.Links = append(s.topology.Links, l)
	s.lines[element("link", len(s.topology.Links)-1)] = n
}

func (s *spines) host(n int, words []string, text string) {
	if len(words) != 2 || !address.ValidHost(words[1]) {
		s.blame(n, "Hosts", `write "id ip_address" on a line for each daemon`, "%.80q is not valid", text)
		return
	}
	id, err := strconv.Atoi(words[0])
	if err != nil {
		s.blame(n, "Hosts", "write a number", "%.80q is not an id", words[0])
		return
	}
	s.topology.Nodes = append(s.topology.Nodes, Node{ID: id, Addresses: []string{words[1]}})
	s.lines[element("node", len(s.topology.Nodes)-1)] = n
}
