package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestLabTopology: replicas that speak over nodes of an overlay network go on while one of these swallows what
// it should pass on, and another is killed and started again; the map has both, and who blames them.
func TestLabTopology(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	file := filepath.Join(t.TempDir(), "net.svg")
	r := labJSON(t, "--topology", filepath.Join("internal", "lab", "testdata", "two-sites.toml"), "--duration", "4s",
		"--rate", "20", "--clients",
		"4", "--virtual",
		"--map", file, "--event", "at 500ms attack n3 black-hole", "--event", "at 1s kill n1")
	if len(r.Events) != 2 || r.Events[0].Problem+r.Events[1].Problem != "" ||
		!slices.Equal(r.Events[0].Nodes, []int{3}) {
		t.Errorf("%+v", r.Events)
	}
	if r.Virtual == nil || r.Virtual.Updates < 150 || r.Virtual.MaxMS > 200 {
		t.Errorf("in virtual time: %+v", r.Virtual)
	}
	if r.Network == nil || len(r.Network.Nodes) != 4 || len(r.Network.Links) != 4 {
		t.Fatalf("%+v", r.Network)
	}
	if n := r.Network.Nodes; n[2].Attack != "black-hole" || !n[0].Down || n[1].Down || n[1].Attack != "" {
		t.Errorf("%+v", n)
	}
	for _, l := range r.Network.Links {
		if l.Nodes == [2]int{2, 4} && l.Bits == 0 {
			t.Errorf("nothing went between the sites: %+v", l)
		}
	}
	if picture, err := os.ReadFile(file); err != nil || !strings.Contains(string(picture), "black-hole") {
		t.Errorf("the map does not show the attack, %v", err)
	}
}
