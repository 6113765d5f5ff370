package topology

import (
	"bytes"
	"crypto/ed25519"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// complete gives a random topology what a file needs.
func complete(t *rapid.T, top *Topology) *Topology {
	top.Network = [32]byte(rapid.SliceOfN(rapid.ByteRange(1, 255), 32, 32).Draw(t, "network"))
	for i := range top.Nodes {
		n := &top.Nodes[i]
		n.Addresses = []string{fmt.Sprintf("10.0.0.%d:8100", n.ID)}
		n.PublicKey = ed25519.PublicKey(strings.Repeat(string(rune(n.ID)), 32))
	}
	for i := range top.Sites {
		top.Sites[i].Replicas = []int{i + 1, 10 + i}
	}
	return top
}

// TestFileKeepsAll: a topology that is written is read again, signatures included, and they still fit.
func TestFileKeepsAll(t *testing.T) {
	t.Parallel()
	_, key, _ := ed25519.GenerateKey(nil)
	operators := reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{key.Public().(ed25519.PublicKey)}}
	rapid.Check(t, func(t *rapid.T) {
		top := complete(t, random(t, 12))
		top.Sign(key)
		got, err := ParseSigned("x", top.Encode(), operators)
		if err != nil || !reflect.DeepEqual(got, top) {
			t.Fatalf("%v\n%+v, want\n%+v\n%s", err, got, top, top.Encode())
		}
	})
}

// good is a topology that somebody typed, in an order of his own.
const good = `
name = "plant"
network = "` + hex0 + `"
serial = 2
[[site]]
name = "b"
replicas = [4, 3]
[[site]]
name = "a"
replicas = [1]
[[node]]
id = 2
site = "a"
addresses = ["192.0.2.2:8100"]
public_key = "` + hex1 + `"
[[node]]
id = 1
site = "b"
addresses = ["192.0.2.1:8100"]
public_key = "` + hex0 + `"
[[link]]
nodes = [2, 1]
least_weight = "1.5ms"
`

const (
	hex0 = "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff"
	hex1 = "10112233445566778899aabbccddeeff00112233445566778899aabbccddeeff"
)

func TestParse(t *testing.T) {
	t.Parallel()
	top, err := Parse("x", []byte(good))
	if err != nil {
		t.Fatal(err)
	}
	l := top.Link(2, 1)
	if top.Node(1).Site != "b" || top.Node(3) != nil || *l != (Link{1, 2, 1500 * time.Microsecond, 0}) ||
		top.SiteOf(3) != top.Site("b") || top.SiteOf(2) != nil || top.Sites[1].Replicas[0] != 3 {
		t.Errorf("%+v", top)
	}
}

// TestFaults: every fault names its line, its field and what to do.
func TestFaults(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ old, new, want string }{
		{`name = "plant"`, `name = "a b"`, `x:2: name: "a b" is not a name`},
		{`serial = 2`, `serial = 0`, `x:4: serial: it is 0; write a number from 1`},
		{`serial = 2`, `serial = 4294967297`, `x:4: serial: it is 4294967297; write a number`},
		{`serial = 2`, ``, `x: serial: it is 0`},
		{`network = "0`, `network = "x`, `x:3: network: "x0112`},
		{`replicas = [4, 3]`, `replicas = [4, 65]`, `x:7: site[1].replicas: 65 is not one; write the ids`},
		{`replicas = [4, 3]`, `replicas = [4, 1]`, `x:10: site[2].replicas: replica 1 is in site[1].replicas`},
		{`name = "b"`, `name = "a"`, `x:9: site[2].name: site a is in site[1].name already`},
		{`site = "b"`, `site = "a"`, `x:5: site[1]: no node is at site b; add a node with site = "b"`},
		{`site = "b"`, `site = "c"`, `x:18: node[2].site: there is no site "c"`},
		{`id = 1`, `id = 65`, `x:17: node[2].id: it is 65; write a number from 1 to 64`},
		{`id = 1`, `id = 2`, `x:17: node[2].id: node 2 is in node[1].id already`},
		{`"192.0.2.2:8100"`, `"192.0.2.1:8100"`, `x:19: node[2].addresses: address 192.0.2.1:8100 is`},
		{`"192.0.2.2:8100"`, `"0.0.0.0:8100"`, `x:14: node[1].addresses: "0.0.0.0:8100" names no host`},
		{`"192.0.2.2:8100"`, ``, `x:14: node[1].addresses: there are 0 addresses`},
		{`"192.0.2.2:8100"`, `"a:1", "b:1"`, `x:14: node[1].addresses: there are 2 addresses; write one`},
		{hex1, hex0, `x:20: node[2].public_key: key 0011223344556677 is in node[1].public_key already`},
		{hex1, ``, `x:15: node[1].public_key: it is missing`},
		{hex1, `12`, `x:15: node[1].public_key: "12" is not valid; write 64 hexadecimal digits`},
		{`nodes = [2, 1]`, `nodes = [2]`, `x:22: link[1].nodes: it has 1 nodes`},
		{`nodes = [2, 1]`, `nodes = [2, 2]`, `x:22: link[1].nodes: it joins node 2 with itself`},
		{`nodes = [2, 1]`, `nodes = [2, 3]`, `x:22: link[1].nodes: there is no node 3`},
		{`"1.5ms"`, `"0s"`, `x:23: link[1].least_weight: it is 0s; write the minimum one-way latency`},
		{`"1.5ms"`, `1.5`, `x:23: link.least_weight: "1.5" is not a duration`},
		{`least_weight`, `rate_bits = 5 #`, `x:23: link[1].rate_bits: it is 5; write bits per second`},
		{`least_weight`, `weight`, `x:23: link.weight: there is no such setting`},
		{`[[link]]`, "[[signature]]\noperator = \"12\"\n[[link]]", `x:22: signature[1].operator: "12"`},
	} {
		text := strings.Replace(good, c.old, c.new, 1)
		if text == good {
			t.Fatalf("%s is not in the file", c.old)
		}
		top, err := Parse("x", []byte(text))
		found := config.Problems(err)
		if top != nil || len(found) == 0 || !strings.Contains(err.Error(), c.want) || found[0].Remedy == "" {
			t.Errorf("%s: %v, want %s", c.new, err, c.want)
		}
	}
}

// TestLargestFile: the largest network that can be has room in a file, and more has none.
func TestLargestFile(t *testing.T) {
	t.Parallel()
	top := &Topology{Name: "all", Network: [32]byte{1}, Serial: maxSerial}
	top.Sites = []Site{{Name: strings.Repeat("s", 64)}}
	for id := 1; id <= MaxNodes; id++ {
		n := Node{ID: id, Site: top.Sites[0].Name, PublicKey: bytes.Repeat([]byte{byte(id)}, 32)}
		for a := range maxAddresses {
			host := fmt.Sprintf("%sn%d", strings.Repeat("long.", 48), id)
			n.Addresses = append(n.Addresses, fmt.Sprintf("%s:%d", host, 10000+a))
		}
		for other := 1; other < id; other++ {
			top.Links = append(top.Links, Link{other, id, MaxWeight - time.Nanosecond, mostRate})
		}
		top.Nodes = append(top.Nodes, n)
	}
	top.sort()
	text := top.Encode()
	if got, err := Parse("x", text); err != nil || got.Digest() != top.Digest() {
		t.Errorf("%.200v", err)
	}
	if _, err := Parse("x", append(text, make([]byte, MaxFile)...)); err == nil {
		t.Error("a file of any size is read")
	}
}

// TestOversized: what no network can have is refused, however much there is of it, and few faults are named.
func TestOversized(t *testing.T) {
	t.Parallel()
	many := func(list, item string) string { return list + " = [" + strings.Repeat(item+", ", 9000) + "]\n" }
	for text, want := range map[string]string{
		many("site", "{}") + many("node", "{}"):   "x: there are 9000 sites and 9000 nodes; a network has at most 64",
		many("link", "{}"):                        "x:1: link[1].nodes: it has 0 nodes",
		strings.Repeat("a.b.c.d.e.f = 1\n", 9000): "x: it has too many tables",
	} {
		_, err := Parse("x", []byte(text))
		if n := len(config.Problems(err)); n < 1 || n > maxProblems || !strings.Contains(err.Error(), want) {
			t.Errorf("%.20s: %d faults, %.200v", text, n, err)
		}
	}
	hosts := "[[site]]\nname = \"a\"\n" + many("hosts", `"h"`)
	if _, _, err := ParsePlan("x", []byte(hosts)); err == nil || !strings.Contains(err.Error(), "1 sites and 9000 nodes") {
		t.Errorf("%.200v", err)
	}
}

// TestFollows: a node takes the newest topology of its own network, and never one of two with the same serial.
func TestFollows(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		change func(*Topology)
		field  string
	}{
		{func(t *Topology) {}, ""},
		{func(t *Topology) { t.Serial, t.Name = 4, "next" }, ""},
		{func(t *Topology) { t.Serial = 40 }, ""},
		{func(t *Topology) { t.Serial = 2 }, "serial"},
		{func(t *Topology) { t.Name = "other" }, "serial"},
		{func(t *Topology) { t.Serial, t.Network[0] = 4, 1 }, "network"},
	} {
		next := small()
		c.change(next)
		got := ""
		for _, p := range config.Problems(next.Follows(small())) {
			got += p.Field
		}
		if got != c.field {
			t.Errorf("%+v: %q, want %q", next, got, c.field)
		}
	}
}

// TestParseTakesAnything: no text makes the parser panic, and what it accepts is written and read again as it
// is.
func TestParseTakesAnything(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		text := []byte(good)
		for range rapid.IntRange(1, 4).Draw(t, "changes") {
			i := rapid.IntRange(0, len(text)-1).Draw(t, "at")
			j := rapid.IntRange(i, min(len(text), i+9)).Draw(t, "to")
			put := rapid.SampledFrom([]string{"", "0", "-1", "]\n", "\"", "\x00", "9e9"}).Draw(t, "put")
			text = slices.Replace(text, i, j, []byte(put)...)
		}
		top, err := Parse("x", text)
		if err != nil {
			if len(config.Problems(err)) == 0 {
				t.Fatalf("%v names no fault", err)
			}
			return
		}
		if again, err := Parse("x", top.Encode()); err != nil || again.Digest() != top.Digest() {
			t.Fatalf("%v\n%s", err, top.Encode())
		}
	})
}
