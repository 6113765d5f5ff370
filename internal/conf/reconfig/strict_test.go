package reconfig_test

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/sys/textfile/textfiletest"
)

// TestAmbiguousDocuments: an operator who reads a change document with any JSON tool sees what a signature covers.
func TestAmbiguousDocuments(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	sign := func([]byte) ([]byte, error) { return make([]byte, 64), nil }
	renewal, err := reconfig.NewRenewal(running, operators(1, "anna"), 2, public("new"), sign)
	if err != nil {
		t.Fatal(err)
	}
	survivors := next(running)
	survivors.Survivors = &reconfig.Survivors{Ordinal: 5, Digest: [32]byte{1}, Newest: 5, Form: reconfig.FormOf(running),
		Backup: &reconfig.Backup{Cluster: [32]byte{2}, Time: survivors.Until}}
	seen := map[string]bool{}
	for _, d := range []*reconfig.Document{document(t, next(running), "anna"), document(t, survivors), renewal} {
		for field, altered := range textfiletest.Ambiguous(d.Encode()) {
			seen[field] = true
			if _, err := reconfig.ParseDocument(altered); err == nil || !strings.Contains(err.Error(), field+`"`) {
				t.Errorf("field %s: got error %v", field, err)
			}
		}
	}
	if !seen["NEXT"] || !seen["keys"] || !seen["SIGNATURE"] || !seen["certificate"] || !seen["TIME"] {
		t.Errorf("only these fields were altered: %v", seen)
	}
	newer := bytes.Replace(renewal.Encode(), []byte(`"version": 2`), []byte(`"extra": 1, "version": 99`), 1)
	if _, err := reconfig.ParseDocument(newer); err == nil || !strings.Contains(err.Error(), "newer version") {
		t.Errorf("a document of a later version: got error %v", err)
	}
}

// TestAmbiguousOperatorsFile: the TOML decoder would take either spelling of a key at random.
func TestAmbiguousOperatorsFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	text := append(operators(2, "anna", "ben").Encode(), "QUORUM = 1\n"...)
	if err := os.WriteFile(filepath.Join(dir, reconfig.OperatorsFile), text, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := reconfig.ReadOperators(dir); err == nil || !strings.Contains(err.Error(), "another spelling of quorum") {
		t.Errorf("got error %v", err)
	}
}

// TestSignedTextKeepsItsMeaning: a document gives the same configuration as in 1.8.0, or is refused by both releases.
func TestSignedTextKeepsItsMeaning(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	running.Rules = 6 // later documents name their own text
	d := document(t, next(running))
	signed := string(d.Change.Next.EncodeSigned())
	marked := func(marks int) string { return strings.Repeat("\ufeff", marks) + `# """` + "\n" + signed }
	for name, c := range map[string]struct {
		next     string
		accepted bool
	}{
		"curly quotes":           {strings.ReplaceAll(signed, `"`, "”"), true},
		"no-break spaces":        {strings.ReplaceAll(signed, " = ", "\u00a0=\u00a0"), true},
		"UTF-16":                 {strings.Join(strings.Split(signed, ""), "\x00") + "\x00", true},
		"two byte order marks":   {marked(2), true},
		"three byte order marks": {marked(3), false},
		"too long until decoded": {signed + strings.Repeat("\u3000", reconfig.MaxCluster/3), false},
	} {
		var fields map[string]any
		if err := json.Unmarshal(d.Encode(), &fields); err != nil {
			t.Fatal(err)
		}
		fields["next"] = c.next
		text, err := json.Marshal(fields)
		if err != nil {
			t.Fatal(err)
		}
		got, err := reconfig.ParseDocument(text)
		if (err == nil) != c.accepted || err == nil && got.Change.Next.Digest() != d.Change.Next.Digest() {
			t.Errorf("%s: error %v; want accepted = %t, and an equal configuration", name, err, c.accepted)
		}
	}
}
