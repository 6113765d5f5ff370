package config

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "regenerate docs/reference/configuration.md")

// TestConfigurationPage keeps docs/reference/configuration.md true: its tables are made of the settings themselves.
func TestConfigurationPage(t *testing.T) {
	t.Parallel()
	page := filepath.Join("..", "docs/reference/configuration.md")
	want := configurationPage(t)
	if *rewrite {
		if err := os.WriteFile(page, want, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(page)
	if err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s is not what the settings say (%v): run go test ./config -run ConfigurationPage -rewrite", page, err)
	}
}

// configurationPage is the text of the page: testdata/configuration.txt, with the tables in it.
func configurationPage(t *testing.T) []byte {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", "configuration.txt"))
	if err != nil {
		t.Fatal(err)
	}
	refusals, err := os.ReadFile(filepath.Join("testdata", "refusals.txt")) // written by test/matrix
	if err != nil {
		t.Fatal(err)
	}
	tables := strings.NewReplacer("{cluster.toml}\n", clusterTable(), "{node.toml}\n", nodeTable(),
		"{refusals}\n", string(refusals))
	return []byte(tables.Replace(string(text)))
}

// clusterTable has every setting of cluster.toml.
func clusterTable() string {
	var b strings.Builder
	b.WriteString("| setting | in a new cluster | meaning |\n|---|---|---|\n")
	c := Cluster{Name: DefaultName, Epoch: 1, Rules: NewestRules, F: 1, Verification: VerificationRule,
		Limits: DefaultLimits()}
	c.secureByDefault()
	chosen := func(s setting[Cluster]) bool { return slices.Contains(chosenSettings, s.path()) }
	first := slices.DeleteFunc(slices.Clone(clusterSettings), func(s setting[Cluster]) bool { return !chosen(s) })
	var maintained []string
	for _, s := range slices.Concat(first, slices.DeleteFunc(slices.Clone(clusterSettings), chosen)) {
		if !s.offered() {
			continue
		}
		if s.table == "" && s.key != "rules" && !chosen(s) && !slices.Contains(rareSettings, s.key) {
			maintained = append(maintained, "`"+s.key+"`")
			continue
		}
		fmt.Fprintf(&b, "| `%s` | `%s` | %s |\n", s.path(), s.at(&c).literal(), flat(s.doc))
	}
	b.WriteString("| `clients` | the key of `client.key` | Public keys that may submit updates, or `\"any\"`. |\n" +
		"| `readers` | the key of `client.key` | Public keys that may read every update, or `\"any\"`. " +
		"Replicas always may. |\n" +
		"| `[[replica]]` | | One table per replica, by ascending `id`: its addresses `peers` and `clients`, and its " +
		"`public_key`. `local_clients` is a [forwarded port](../operate/install.md#forwarded-ports). |\n")
	fmt.Fprintf(&b, "\nPrime maintains %s, and each\nreplica's `share_key`, `identity` and `device_key`.\n",
		strings.Join(maintained, ", "))
	return b.String()
}

// nodeTable has every setting of node.toml, with its default, or that of each preset if they differ.
func nodeTable() string {
	var b strings.Builder
	b.WriteString("| setting | default (local, lan, wan) | meaning |\n|---|---|---|\n")
	for _, s := range nodeSettings {
		if !s.offered() {
			continue
		}
		var values []string
		for _, p := range Presets() {
			n, _ := p.Node()
			values = append(values, "`"+s.at(&n).literal()+"`")
		}
		switch {
		case s.required:
			values = []string{"required"}
		case len(slices.Compact(slices.Clone(values))) == 1:
			values = values[:1]
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s |\n", s.path(), strings.Join(values, ", "), flat(s.doc))
	}
	return b.String()
}

// flat makes one line of a comment.
func flat(doc string) string { return strings.ReplaceAll(doc, "\n", " ") }
