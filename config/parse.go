package config

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"

	"github.com/primebft/prime/internal/sys/textfile"
)

// maxFile is the largest configuration file that is read, bytes: room for tens of thousands of clients.
const maxFile = 4 << 20

// maxProblems is how many faults of one file are named.
const maxProblems = 100

// document is a TOML file that parsed, and on which line each of its keys is.
type document struct {
	file     string
	tree     map[string]any
	lines    textfile.Lines
	problems []*Problem
}

// parse reads a file's TOML.
func parse(file string, data []byte) (*document, error) { return parseWith(file, data, textfile.Text) }

// parseWith is parse with a function that decodes the text.
func parseWith(file string, data []byte, decode func([]byte) []byte) (*document, error) {
	d := &document{file: file}
	if len(data) > maxFile {
		return nil, &Problem{File: file, What: fmt.Sprintf("it is larger than %s", sizeText(maxFile)),
			Remedy: "check that it is the right file"}
	}
	data = decode(data)
	if line := textfile.TooComplex(data); line > 0 {
		return nil, &Problem{File: file, Line: line, What: "tables or lists nest too deep, or have too many entries",
			Remedy: "simplify the file"}
	}
	if err := toml.Unmarshal(data, &d.tree); err != nil {
		p := &Problem{File: file, What: short(err.Error()), Remedy: "fix the syntax; see https://toml.io"}
		if at, ok := errors.AsType[toml.ParseError](err); ok {
			p.Line, p.Field, p.What = at.Position.Line, short(at.LastKey), short(at.Message)
		}
		return nil, explain(p, textfile.CheckLine(data, p.Line))
	}
	d.lines = textfile.Locate(string(data))
	return d, nil
}

// explain replaces a problem by the fault of the file's text, if there is one.
func explain(p *Problem, f *textfile.Fault) *Problem {
	if f == nil {
		return p
	}
	return &Problem{File: p.File, Line: f.Line, What: f.What, Remedy: f.Remedy}
}

// explainPEM is explain for a file that is not the expected PEM block. A file of another kind keeps its problem.
func explainPEM(p *Problem, data []byte) *Problem {
	return explain(p, textfile.CheckPEM(textfile.Text(data)))
}

// element is the name of the i-th table of an array, from 1.
func element(name string, i int) string { return fmt.Sprintf("%s[%d]", name, i) }

func dotted(table, key string) string {
	if table == "" {
		return key
	}
	return table + "." + key
}

// blame records a fault of this file.
func (d *document) blame(p *Problem, field string) {
	if p == nil || len(d.problems) >= maxProblems {
		return
	}
	p.Field = field
	d.place(p)
	p.Field = short(field)
	d.problems = append(d.problems, p)
}

// place completes a fault with the file and the line of its field.
func (d *document) place(p *Problem) {
	p.File, p.Line = d.file, d.lines.Of(p.Field)
}

// fill sets the fields of dst from tree. prefix is tree's own name; extra are keys that the caller reads itself.
func fill[T any](d *document, dst *T, settings []setting[T], tree map[string]any, prefix string, extra ...string) {
	known := slices.Clone(extra)
	for _, s := range settings {
		known = append(known, s.path())
		holder, ok := tree, true
		if s.table != "" {
			holder, ok = tree[s.table].(map[string]any)
		}
		raw, present := holder[s.key]
		switch {
		case ok && present:
			d.blame(s.at(dst).set(raw), dotted(prefix, s.path()))
		case s.required:
			d.blame(fault("", "add it", "it is missing"), dotted(prefix, s.path()))
		}
	}
	tables := map[string]bool{}
	for _, s := range settings {
		tables[s.table] = true
	}
	for _, key := range slices.Sorted(maps.Keys(tree)) {
		inner, isTable := tree[key].(map[string]any)
		switch {
		case slices.Contains(known, key):
		case key != "" && tables[key] && isTable:
			for _, k := range slices.Sorted(maps.Keys(inner)) {
				if path := key + "." + k; !slices.Contains(known, path) {
					d.unknown(prefix, path, inner[k], known)
				}
			}
		case key != "" && tables[key]:
			d.blame(fault("", fmt.Sprintf("write [%s] on a line of its own", key), "it is a table of settings"), dotted(prefix, key))
		default:
			d.unknown(prefix, key, tree[key], slices.Concat(known, slices.Sorted(maps.Keys(tables))))
		}
	}
}

// unknown records a setting that does not exist.
func (d *document) unknown(prefix, path string, value any, known []string) {
	if len(d.problems) >= maxProblems {
		return
	}
	remedy := "remove it"
	known = slices.DeleteFunc(slices.Clone(known), func(name string) bool { return retired[name] != "" })
	if near := textfile.Nearest(path, known); near != "" {
		remedy = fmt.Sprintf("did you mean %s?", near)
	}
	// Messages and pages name a setting as table.key. Pasted under any table, that line defines a nested table.
	nested, _ := value.(map[string]any)
	table := path[strings.LastIndexByte(path, '.')+1:]
	for _, key := range slices.Sorted(maps.Keys(nested)) {
		if slices.Contains(known, table+"."+key) {
			remedy = fmt.Sprintf("write %s under [%s], without the prefix", key, table)
			break
		}
	}
	d.blame(fault("", remedy, "there is no such setting"), dotted(prefix, path))
}

// ParseCluster reads the text of a cluster.toml; file is its name in messages. Every fault is named.
func ParseCluster(file string, data []byte) (Cluster, error) { return parseCluster(file, data, true) }

// parseReplicaCluster is ParseCluster for a data directory. No comment keeps a replica from starting.
func parseReplicaCluster(file string, data []byte) (Cluster, error) {
	return parseCluster(file, data, false)
}

func parseCluster(file string, data []byte, strictComments bool) (Cluster, error) {
	d, err := parse(file, data)
	if err != nil {
		return Cluster{}, err
	}
	c := d.cluster(ownReplicaSettings)
	d.readLocalAddresses(c.Replicas, textfile.Text(data), strictComments)
	d.check(c.Validate())
	return c, join(d.problems)
}

// cluster reads the settings of a cluster.toml, of which each [[replica]] may have the given ones.
func (d *document) cluster(replicaSettings []setting[Replica]) Cluster {
	c := Cluster{Rules: ReleaseRules, Limits: DefaultLimits(), Proof: ProofList}
	fill(d, &c, clusterSettings, d.tree, "", "clients", "readers", "replica")
	d.right(c.clients())
	d.right(c.readers())
	for i, tree := range d.tables("replica") {
		var r Replica
		fill(d, &r, replicaSettings, tree, element("replica", i+1))
		c.Replicas = append(c.Replicas, r)
	}
	return c
}

// ParseNode reads the text of a node.toml.
func ParseNode(file string, data []byte) (Node, error) {
	d, err := parse(file, data)
	if err != nil {
		return Node{}, err
	}
	name, _ := d.tree["preset"].(string)
	n, known := Preset(name).Node()
	if !known {
		n = LAN() // the check below names the fault
	}
	fill(d, &n, nodeSettings, d.tree, "")
	d.check(n.Validate())
	return n, join(d.problems)
}

// check adds the faults of the values to those of the text, but one for each field: a value that could not be read is not
// blamed again for being empty.
func (d *document) check(err error) {
	blamed := map[string]bool{}
	for _, p := range d.problems {
		blamed[p.Field] = true
	}
	for _, p := range Problems(err) {
		if !blamed[p.Field] && len(d.problems) < maxProblems {
			d.place(p)
			d.problems = append(d.problems, p)
		}
	}
}

// tables returns an array of tables, written either way that TOML has.
func (d *document) tables(name string) []map[string]any {
	switch raw := d.tree[name].(type) {
	case nil:
	case []map[string]any:
		return raw
	case []any:
		var all []map[string]any
		for i, item := range raw {
			tree, ok := item.(map[string]any)
			if !ok {
				d.blame(fault("", fmt.Sprintf("write [[%s]] above each", name), "it is not a table"), element(name, i+1))
			}
			all = append(all, tree)
		}
		return all
	default:
		d.blame(fault("", fmt.Sprintf("write [[%s]] above each", name), "it is not a list of tables"), name)
	}
	return nil
}
