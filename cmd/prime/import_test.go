package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func tempText(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestImportKeepsFaultModel(t *testing.T) {
	t.Parallel()
	var hosts []byte
	for id := 1; id <= 12; id++ {
		hosts = fmt.Appendf(hosts, "%d 127.0.0.%d\n", id, id)
	}
	file := tempText(t, string(hosts))
	for flags, want := range map[string]struct {
		code     int
		out, err string
	}{
		"":            {exitDone, "(f=3, k=1)", "also allow f = 1, k = 4."},
		"--json":      {exitDone, "", "also allow f = 1, k = 4."},
		"--f 1":       {exitDone, "(f=1, k=4)", ""},
		"--k 4":       {exitDone, "(f=1, k=4)", ""},
		"--f 2":       {exitUsage, "", "for 12: f = 3, k = 1 or f = 1, k = 4"},
		"--f 1 --k 1": {exitUsage, "", "for 12: f = 3, k = 1 or f = 1, k = 4"},
	} {
		args := []string{"config", "import", "--address", file, "--dir", filepath.Join(t.TempDir(), "c")}
		r := command(append(args, strings.Fields(flags)...)...)
		if r.code != want.code || !strings.Contains(r.out, want.out) || !strings.Contains(r.err, want.err) {
			t.Errorf("%q: got %+v, want %+v", flags, r, want)
		}
	}
}

// Spire's files give most links the cost 100, also within one site.
func TestSpinesCostsAreRelative(t *testing.T) {
	t.Parallel()
	cluster, net := filepath.Join(t.TempDir(), "c"), filepath.Join(t.TempDir(), "net")
	must(t, "init", "--dir", cluster)
	r := decode[topologyView](t, must(t, "topology", "import", "--dir", net, "--cluster", cluster, "--json",
		"--addresses", tempText(t, "1 127.0.0.1\n2 127.0.0.2\n3 127.0.0.3\n4 127.0.0.3\n"),
		tempText(t, "Hosts {\n1 127.0.0.1\n2 127.0.0.2\n3 127.0.0.3\n}\nEdges {\n1 2 100\n2 3 250\n}\n")))
	if len(r.Links) != 2 || r.Links[0].LeastMS != 1 || r.Links[1].LeastMS != 2.5 {
		t.Errorf("got links %+v, want 1 ms and 2.5 ms", r.Links)
	}
}
