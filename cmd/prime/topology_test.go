package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/net/topology"
)

// TestTopologyOfCluster: the network of a cluster is signed by its operators, takes edits, and is drawn.
func TestTopologyOfCluster(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cluster, net := filepath.Join(dir, "c"), filepath.Join(dir, "net")
	key := filepath.Join(cluster, "operator.key")
	must(t, "init", "--dir", cluster, "--f", "1", "--k", "1")
	made := decode[topologyView](t, must(t, "topology", "make", "--dir", net, "--cluster", cluster, "--sites", "3",
		"--json"))
	if c, err := config.LoadCluster(filepath.Join(net, "n2", config.ClusterFile)); err != nil || len(c.Replicas) != 6 {
		t.Errorf("node 2 does not know the replicas: %v", err)
	}
	if len(made.Nodes) != 6 || !slices.Equal(made.Sites[0].Replicas, []int{1, 4}) || made.Between[2].Paths != 2 {
		t.Errorf("%+v", made)
	}
	for _, folder := range []string{net, filepath.Join(net, "n6")} {
		must(t, "topology", "check", "--dir", folder)
	}

	file := filepath.Join(net, topology.FileName)
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	text = append(text, "\n[[node]]\nid = 9\nsite = \"site-1\"\naddresses = [\"127.0.0.1:8200\"]\n"...)
	if err := os.WriteFile(file, text, 0o644); err != nil {
		t.Fatal(err)
	}
	r := command("topology", "check", "--dir", net)
	if r.code != exitUsage || !strings.Contains(r.err, "node[7].public_key") {
		t.Errorf("%+v", r)
	}
	if r := command("topology", "sign", "--dir", net, "--operator-key", key); r.code != exitUsage {
		t.Errorf("it is signed though nobody can be asked: %+v", r)
	}
	must(t, "topology", "sign", "--dir", net, "--operator-key", key, "--yes")
	f, err := topology.Open(filepath.Join(net, "n9"))
	if err != nil || f.Self != 9 || f.Topology.Serial != 2 {
		t.Errorf("%+v, %v", f, err)
	}
	if err := os.Remove(filepath.Join(net, "n9", config.ClusterFile)); err != nil {
		t.Errorf("node 9 does not know the replicas: %v", err)
	}
	r = command("overlay", "--dir", filepath.Join(net, "n9"))
	if r.code != exitUsage || !strings.Contains(r.err, "cluster.toml: it does not exist; get it from an operator") {
		t.Errorf("a node that does not know the replicas: %+v", r)
	}
	if f, err := topology.Open(filepath.Join(net, "n1")); err != nil || f.Topology.Node(9) == nil {
		t.Errorf("node 1 has the old topology, or none: %v", err)
	}

	picture := filepath.Join(dir, "net.svg")
	must(t, "topology", "show", "--dir", net, "--out", picture, "--way", "site-1,site-3")
	svg, err := os.ReadFile(picture)
	if err != nil || !strings.Contains(string(svg), "2 paths from site-1 to site-3") {
		t.Errorf("%v: %.300s", err, svg)
	}
	for _, wrong := range [][]string{
		{"--way", "site-1,site-3"}, {"--out", "x.svg", "--way", "site-1,site-7"}, {"--out", "x.txt"},
	} {
		r := command(append([]string{"topology", "show", "--dir", net}, wrong...)...)
		if r.code != exitUsage || r.err == "" {
			t.Errorf("%v: %+v", wrong, r)
		}
	}
}

// TestFourSites: the example is a network that survives any bad node, for 12 replicas.
func TestFourSites(t *testing.T) {
	t.Parallel()
	plan := filepath.Join("..", "..", "examples", "overlay", "four-sites.toml")
	r := decode[topologyView](t, must(t, "topology", "make", "--dir", filepath.Join(t.TempDir(), "net"), "--json", plan))
	replicas := 0
	for _, s := range r.Sites {
		replicas += len(s.Replicas)
	}
	if replicas != 12 || len(r.Between) != 6 {
		t.Errorf("%+v", r)
	}
	for _, b := range r.Between {
		if b.Paths != 2 || b.LatencyMS < 2 || b.LatencyMS > 5 {
			t.Errorf("%+v", b)
		}
	}
}

// TestTopologyImport: the network of the original's files, with an operator of its own.
func TestTopologyImport(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, text := range map[string]string{
		"spines.conf": "Hosts {\n1 192.0.2.1\n2 192.0.2.2\n}\nEdges {\n1 2 20\n}\n",
		"addresses":   "1 192.0.2.1\n2 192.0.2.2\n3 192.0.2.1\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	net := filepath.Join(dir, "net")
	r := decode[topologyView](t, must(t, "topology", "import", "--dir", net, "--cost", "500us", "--json",
		"--addresses", filepath.Join(dir, "addresses"), filepath.Join(dir, "spines.conf")))
	if len(r.Links) != 1 || r.Links[0].LeastMS != 10 || !slices.Equal(r.Sites[0].Replicas, []int{1, 3}) {
		t.Errorf("%+v", r)
	}
	must(t, "topology", "sign", "--dir", net, "--operator-key", r.OperatorKey, "--yes", "--json")
	if r := command("topology", "import", "--dir", net, filepath.Join(dir, "spines.conf")); r.code != exitUsage {
		t.Errorf("a folder is made twice: %+v", r)
	}
	if r := command("topology", "make", "--dir", filepath.Join(dir, "x")); r.code != exitUsage {
		t.Errorf("a network is made of nothing: %+v", r)
	}
}
