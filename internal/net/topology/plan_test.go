package topology

import (
	"bytes"
	"crypto/ed25519"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/sys/textfile/textfiletest"
)

const plan = `name = "plant"
least_weight = "3ms"
[[site]]
name = "b"
replicas = [1, 3]
hosts = ["192.0.2.1", "192.0.2.1"]
[[site]]
name = "a"
replicas = [2]
hosts = ["192.0.2.2:7000", "192.0.2.3"]
[[site]]
name = "c"
hosts = ["192.0.2.4"]
[[between]]
sites = ["a", "b"]
least_weight = "5ms"
`

func TestPlan(t *testing.T) {
	t.Parallel()
	top, keys, err := ParsePlan("x", []byte(plan))
	if err != nil {
		t.Fatal(err)
	}
	var addresses []string
	for _, n := range top.Nodes {
		addresses = append(addresses, n.Addresses...)
		if !keys[n.ID].Public().(ed25519.PublicKey).Equal(n.PublicKey) {
			t.Errorf("node %d has another key", n.ID)
		}
	}
	want := "192.0.2.1:8300 192.0.2.1:8301 192.0.2.2:7000 192.0.2.3:8300 192.0.2.4:8300"
	if got := strings.Join(addresses, " "); got != want {
		t.Errorf("%s, want %s", got, want)
	}
	links := []Link{{1, 2, 1e5, 0}, {1, 3, 5e6, 0}, {1, 5, 3e6, 0}, {2, 4, 5e6, 0}, {2, 5, 3e6, 0}, {3, 4, 1e5, 0},
		{3, 5, 3e6, 0}, {4, 5, 3e6, 0}}
	if !reflect.DeepEqual(top.Links, links) {
		t.Errorf("%v, want %v", top.Links, links)
	}
	for _, c := range []struct{ old, new, want string }{
		{`"192.0.2.4"`, `"192.0.2.300"`, `x:13: site[3].hosts: "192.0.2.300" is not an address`},
		{`"192.0.2.4"`, ``, `x:11: site[3]: no node is at site c`},
		{`[2]`, `[3]`, `x:9: site[2].replicas: replica 3 is in site[1].replicas already`},
		{`"a", "b"`, `"a", "d"`, `x:15: between[1].sites: there is no site "d"`},
		{`"a", "b"`, `"a"`, `x:15: between[1].sites: it names 1 sites`},
		{`"5ms"`, `"50s"`, `x:16: between[1].least_weight: it is 50s`},
		{`"3ms"`, `"-3ms"`, `x:2: least_weight: it is -3ms`},
		{`hosts`, `host`, `x:6: site.host: there is no such setting; did you mean site.hosts?`},
	} {
		if _, _, err := ParsePlan("x", []byte(strings.Replace(plan, c.old, c.new, 1))); err == nil ||
			!strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %s", c.new, err, c.want)
		}
	}
}

// TestFolder: what is made can be opened by each of its nodes, and by nobody without a key.
func TestFolder(t *testing.T) {
	t.Parallel()
	top, keys, err := ParsePlan("x", []byte(plan))
	if err != nil {
		t.Fatal(err)
	}
	public, operator, _ := ed25519.GenerateKey(nil)
	operators := reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{public}}
	dir := filepath.Join(t.TempDir(), "net")
	top.Sign(operator)
	if err := Create(dir, top, operators, keys); err != nil {
		t.Fatal(err)
	}
	if err := Create(dir, top, operators, keys); err == nil || !strings.Contains(err.Error(), "exists already") {
		t.Error(err)
	}
	f, err := Open(filepath.Join(dir, "n4"))
	if err != nil || f.Self != 4 || !f.Key.Equal(keys[4]) || !reflect.DeepEqual(f.Topology, top) {
		t.Fatalf("%+v, %v", f, err)
	}
	next := *top
	next.Serial, next.Signatures = 2, nil
	next.Sign(operator)
	if err := f.Keep(&next); err != nil {
		t.Error(err)
	}
	if f, err = Open(f.Dir); err != nil || f.Topology.Serial != 2 {
		t.Errorf("%+v, %v", f, err)
	}
	read := func(node, name string) []byte {
		text, err := os.ReadFile(filepath.Join(dir, node, name))
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	other := filepath.Join(t.TempDir(), KeyFile)
	if err := config.WriteKey(other, operator, "somebody else"); err != nil {
		t.Fatal(err)
	}
	others := reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{top.Nodes[0].PublicKey}}
	strange, _ := os.ReadFile(other)
	for _, c := range []struct {
		name, want string
		text       []byte
	}{
		{KeyFile, "no node of the topology has this key", strange},
		{FileName, "does not match this document", bytes.Replace(read("n4", FileName), []byte("3ms"), []byte("2ms"), 1)},
		{reconfig.OperatorsFile, "is not an operator", others.Encode()},
	} {
		path, good := filepath.Join(f.Dir, c.name), read("n4", c.name)
		if err := os.WriteFile(path, c.text, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(f.Dir); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %s", c.name, err, c.want)
		}
		if err := os.WriteFile(path, good, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

const spinesConf = `# Global Daemon-Wide Parameters
Signature_Len_Bits = 1024
Directed_Edges = False
Hosts {
    # ID IP_ADDRESS
    1 192.0.2.1
    2 192.0.2.2
    4 192.0.2.4
}
Edges {
    1 2 20
    2 4 30
    4 2 25
}
`

func TestImportSpines(t *testing.T) {
	t.Parallel()
	daemons := func() map[string][]int { return map[string][]int{"192.0.2.2": {1, 3}, "192.0.2.4": {2}} }
	top, keys, err := ImportSpines("x", []byte(spinesConf), time.Millisecond, daemons())
	if err != nil {
		t.Fatal(err)
	}
	if want := []Link{{1, 2, 20e6, 0}, {2, 4, 25e6, 0}}; !reflect.DeepEqual(top.Links, want) || len(keys) != 3 ||
		!reflect.DeepEqual(top.Site("site-2").Replicas, []int{1, 3}) || top.Node(4).Addresses[0] != "192.0.2.4:8300" {
		t.Errorf("%+v", top)
	}
	odd := strings.NewReplacer("Hosts {", "\ufeffhosts\n{", "\n}", "}", "1 2 20", "1, 2,\t20 # x", "\n", "\r\n")
	if same, _, err := ImportSpines("x", []byte(odd.Replace(spinesConf)), time.Millisecond, nil); err != nil ||
		!reflect.DeepEqual(same.Links, top.Links) {
		t.Errorf("%v, %v", same, err)
	}
	for _, c := range []struct{ old, new, want string }{
		{"1 2 20", "1 2", `x:11: Edges: "1 2" is not valid; write "id id cost"`},
		{"1 2 20", "1 5 20", `x:11: link[1].nodes: there is no node 5`},
		{"1 2 20", "1 2 99999999999999", `x:11: link[1].least_weight: it is`},
		{"1 192.0.2.1", "1 192.0.2.300", `x:6: Hosts: "1 192.0.2.300" is not valid`},
		{"1 192.0.2.1", "2 192.0.2.1", `x:7: node[2].id: node 2 is in node[1].id already`},
		{"2 192.0.2.2", "2 192.0.2.3", `x: Hosts: replicas [1 3] use a daemon at 192.0.2.2, which is not listed`},
		{"Hosts {", "Hosts", `x:6: hosts: found "1"; write "{" after it`},
		{"Hosts", "Servers", `x:14: Hosts: it lists no host`},
	} {
		text := strings.Replace(spinesConf, c.old, c.new, 1)
		if _, _, err := ImportSpines("x", []byte(text), time.Millisecond, daemons()); err == nil ||
			!strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %s", c.new, err, c.want)
		}
	}
}

func TestSavedFiles(t *testing.T) {
	t.Parallel()
	var imported *Topology
	textfiletest.Saved(t, "spines.conf", spinesConf, func(data []byte) ([]Link, error) {
		top, _, err := ImportSpines("x", data, time.Millisecond, map[string][]int{"192.0.2.2": {1}})
		if err != nil {
			return nil, err
		}
		imported = top
		return top.Links, nil
	})
	textfiletest.Saved(t, FileName, string(imported.Encode()), func(data []byte) (*Topology, error) {
		return Parse("x", data)
	})
}
