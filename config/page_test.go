package config

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "write docs/reference/configuration.md anew")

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
	tables := strings.NewReplacer("{cluster.toml}\n", clusterTable(), "{node.toml}\n", nodeTable(),
		"{safe ranges}\n", safeTable())
	return []byte(tables.Replace(string(text)))
}

// clusterTable has every setting of cluster.toml.
func clusterTable() string {
	var b strings.Builder
	b.WriteString("| setting | in a new cluster | meaning |\n|---|---|---|\n")
	c := Cluster{Name: DefaultName, Epoch: 1, Rules: NewestRules, F: 1, Auth: AuthReplica,
		Verification: VerificationRule, Limits: DefaultLimits()}
	for _, s := range clusterSettings {
		value := "`" + s.at(&c).literal() + "`"
		if s.path() == "id" {
			value = "random"
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s |\n", s.path(), value, flat(s.doc))
	}
	b.WriteString("| `clients` | `\"any\"` on one machine, else `[]` | Public keys of clients, or " +
		"`\"any\"`; for the replicas' own keys see `replicas_submit`. |\n" +
		"| `readers` | `[]` | Public keys that may read, or `\"any\"`; the replicas' own keys always may. A reader sees " +
		"every update. Needs rules 4 or later. |\n" +
		"| `[[replica]]` | | Each replica, by ascending id: `id`, `peers` and `clients` (the addresses at which others " +
		"reach it), `public_key`; with `proof = \"bls\"` also `share_key`, the public half of its key share. |\n")
	return b.String()
}

// nodeTable has every setting of node.toml, with the values of each preset.
func nodeTable() string {
	var b strings.Builder
	b.WriteString("| setting | local | lan | wan | meaning |\n|---|---|---|---|---|\n")
	for _, s := range nodeSettings {
		fmt.Fprintf(&b, "| `%s` |", s.path())
		for _, p := range Presets() {
			n, _ := p.Node()
			value := " `" + s.at(&n).literal() + "`"
			if s.path() == "id" {
				value = ""
			}
			fmt.Fprintf(&b, "%s |", value)
		}
		fmt.Fprintf(&b, " %s |\n", flat(s.doc))
	}
	return b.String()
}

// safeTable has the safe range of every setting of node.toml.
func safeTable() string {
	var b strings.Builder
	b.WriteString("| setting | safe range | reason |\n|---|---|---|\n")
	n := LAN()
	for _, row := range safeRanges {
		within := "any"
		if row.within != nil {
			within = row.within(&n).text
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s |\n", row.setting, within, row.reason)
	}
	return b.String()
}

// flat makes one line of a comment.
func flat(doc string) string { return strings.ReplaceAll(doc, "\n", " ") }
