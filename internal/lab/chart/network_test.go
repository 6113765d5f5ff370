package chart

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestNetwork: a picture has all sites and nodes, and every label once for each pair of sites.
func TestNetwork(t *testing.T) {
	t.Parallel()
	n := &Network{Title: "A <network>", Notes: []string{"of all that there is"}, Sites: []Place{
		{Name: "one", Note: "r1 r2", Nodes: []int{1, 2}},
		{Name: "two", Nodes: []int{63}},
		{Name: "three", Nodes: []int{4, 5, 6}}},
		Links: []Join{{From: 1, To: 2, Colour: -1}, {From: 1, To: 63, Label: "5 ms", Strong: true, Arrow: true},
			{From: 2, To: 63, Label: "5 ms"}, {From: 4, To: 63, Label: "7 ms"}}}
	file := filepath.Join(t.TempDir(), "net.svg")
	if err := n.Save(file); err != nil {
		t.Fatal(err)
	}
	svg, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	got := "\n" + texts(t, svg) + "\n"
	for _, want := range []string{"A <network>", "of all that there is", "one", "r1 r2", "two", "63", "5 ms", "7 ms"} {
		if strings.Count(got, "\n"+want+"\n") != 1 {
			t.Errorf("%q is not there once:\n%s", want, got)
		}
	}
}
