package topology

import (
	"bytes"
	"crypto/ed25519"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/tomlfile"
)

// FileName is what a topology is called in the folder of a node.
const FileName = "topology.toml"

// MaxFile is the largest topology that is read, bytes: the most nodes and links, with long names, take less.
const MaxFile = 512 << 10

const page = "docs/operate/overlay.md"

// document is a topology as a file has it.
type document struct {
	Name      string                   `toml:"name"`
	Network   string                   `toml:"network"`
	Serial    int64                    `toml:"serial"`
	Site      []siteTable              `toml:"site"`
	Node      []nodeTable              `toml:"node"`
	Link      []linkTable              `toml:"link"`
	Signature []reconfig.SignatureText `toml:"signature"`
}

type siteTable struct {
	Name     string `toml:"name"`
	Replicas []int  `toml:"replicas"`
}

type nodeTable struct {
	ID        int      `toml:"id"`
	Site      string   `toml:"site"`
	Addresses []string `toml:"addresses"`
	PublicKey string   `toml:"public_key"`
}

type linkTable struct {
	Nodes []int              `toml:"nodes"`
	Least *tomlfile.Duration `toml:"least_weight"`
	Rate  int64              `toml:"rate_bits"`
}

// Parse reads the text of a topology; name is the file's in messages. Every fault is named. Whether operators
// have signed it, CheckSignatures says.
func Parse(name string, data []byte) (*Topology, error) {
	t, _, err := parse(name, data)
	return t, err
}

// ParseSigned is Parse for what strangers send, or a disk keeps: it refuses what the operators have not signed.
func ParseSigned(name string, data []byte, operators reconfig.Operators) (*Topology, error) {
	t, f, err := parse(name, data)
	if err == nil {
		err = f.Place(t.CheckSignatures(operators))
	}
	if err != nil {
		return nil, err
	}
	return t, nil
}

// ParseDraft is Parse for a topology that somebody has edited: New completes it, and returns the keys of nodes
// that had none.
func ParseDraft(name string, data []byte) (*Topology, map[int]ed25519.PrivateKey, error) {
	t, problems, f, err := decode(name, data)
	if err != nil {
		return nil, nil, err
	}
	made, keys, err := New(*t)
	if err = f.Place(merge(problems, err)); err != nil {
		return nil, nil, err
	}
	return made, keys, nil
}

func parse(name string, data []byte) (*Topology, tomlfile.File, error) {
	t, problems, f, err := decode(name, data)
	if err == nil {
		err = f.Place(merge(problems, t.Validate()))
	}
	if err != nil {
		return nil, f, err
	}
	t.sort()
	return t, f, nil
}

// merge adds what is wrong with the values to what could not be read. A value that could not be read is not
// blamed again for being empty.
func merge(problems []*config.Problem, err error) error {
	found := config.Problems(err)
	if err != nil && len(found) == 0 {
		return err
	}
	blamed := map[string]bool{}
	for _, p := range problems {
		blamed[p.Field] = true
	}
	for _, p := range found {
		if !blamed[p.Field] {
			problems = append(problems, p)
		}
	}
	return join(problems[:min(len(problems), maxProblems)])
}

// decode reads a file, and says what in it cannot be read.
func decode(name string, data []byte) (*Topology, []*config.Problem, tomlfile.File, error) {
	if len(data) > MaxFile {
		return nil, nil, tomlfile.File{}, &config.Problem{File: name,
			What: fmt.Sprintf("it is larger than %d KiB", MaxFile>>10), Remedy: "is it the right file?"}
	}
	var d document
	f, err := tomlfile.Decode(name, page, data, &d)
	if err != nil {
		return nil, nil, f, err
	}
	t, problems := d.topology()
	return t, problems, f, nil
}

// topology is what the tables say, in their order, and what cannot be read.
func (d *document) topology() (*Topology, []*config.Problem) {
	var problems []*config.Problem
	t := &Topology{Name: d.Name, Serial: uint32(d.Serial)}
	if d.Serial < 0 || d.Serial > maxSerial {
		problems = append(problems, fault("serial", serialForm, "it is %d", d.Serial))
	}
	bytesOf := func(field, text string) []byte {
		b, err := hex.DecodeString(text)
		if err != nil || text != "" && len(b) != 32 {
			problems = append(problems, fault(field, "write 64 hexadecimal digits", "%.80q is not valid", text))
			return nil
		}
		return b
	}
	copy(t.Network[:], bytesOf("network", d.Network))
	for _, s := range d.Site {
		t.Sites = append(t.Sites, Site(s))
	}
	for i, n := range d.Node {
		key := bytesOf(element("node", i)+".public_key", n.PublicKey)
		t.Nodes = append(t.Nodes, Node{n.ID, n.Site, n.Addresses, ed25519.PublicKey(key)})
	}
	for i, l := range d.Link {
		if len(l.Nodes) != 2 {
			problems = append(problems, fault(element("link", i)+".nodes",
				"write the ids of the nodes that it joins: nodes = [1, 2]", "it has %d nodes", len(l.Nodes)))
			l.Nodes = []int{0, 0}
		}
		link := Link{A: min(l.Nodes[0], l.Nodes[1]), B: max(l.Nodes[0], l.Nodes[1]), Rate: l.Rate}
		if l.Least != nil {
			link.Least = l.Least.Value()
		}
		t.Links = append(t.Links, link)
	}
	var err error
	t.Signatures, err = reconfig.ReadSignatures("signature", d.Signature)
	return t, append(problems, config.Problems(err)...)
}

// sort puts everything in the order that the fields have, so that equal topologies have equal statements.
func (t *Topology) sort() {
	slices.SortFunc(t.Sites, func(a, b Site) int { return strings.Compare(a.Name, b.Name) })
	for i := range t.Sites {
		if s := &t.Sites[i]; len(s.Replicas) == 0 {
			s.Replicas = nil
		} else {
			slices.Sort(s.Replicas)
		}
	}
	slices.SortFunc(t.Nodes, func(a, b Node) int { return a.ID - b.ID })
	slices.SortFunc(t.Links, compareLinks)
}

// Encode writes the topology as a file that Parse reads.
func (t *Topology) Encode() []byte {
	var b bytes.Buffer
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	line("# The topology of an overlay network. No other node or link exists, and no link is ever shorter.\n"+
		"# Whoever changes more than comments raises the serial and has it signed again (%s).\n", page)
	line("name = %q\nnetwork = \"%x\" # signatures of one network mean nothing in another", t.Name, t.Network)
	line("serial = %d # raise it with every change: nodes take the highest", t.Serial)
	for _, s := range t.Sites {
		line("\n[[site]]\nname = %q\nreplicas = %s", s.Name, list(s.Replicas, "%d"))
	}
	for _, n := range t.Nodes {
		line("\n[[node]]\nid = %d\nsite = %q\naddresses = %s\npublic_key = \"%x\"",
			n.ID, n.Site, list(n.Addresses, "%q"), []byte(n.PublicKey))
	}
	for _, l := range t.Links {
		line("\n[[link]]\nnodes = [%d, %d]\nleast_weight = %q", l.A, l.B, l.Least)
		if l.Rate > 0 {
			line("rate_bits = %d", l.Rate)
		}
	}
	for _, s := range t.Signatures.Text() {
		line("\n[[signature]]\noperator = %q\nsignature = %q", s.Operator, s.Signature)
	}
	return b.Bytes()
}

// list writes a list of TOML.
func list[T any](items []T, form string) string {
	words := make([]string, len(items))
	for i, item := range items {
		words[i] = fmt.Sprintf(form, item)
	}
	return "[" + strings.Join(words, ", ") + "]"
}
