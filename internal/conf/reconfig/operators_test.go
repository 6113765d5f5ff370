package reconfig_test

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/sys/textfile/textfiletest"
)

// TestOperatorsFile: what is written is read, however an editor saved it. Faults are named, and a file that is not
// there can be told from one that is wrong.
func TestOperatorsFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, reconfig.OperatorsFile)
	if _, err := reconfig.ReadOperators(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("%v", err)
	}
	want := operators(2, "alice", "bob")
	text := string(want.Encode())
	for name, x := range map[string]struct{ text, want string }{
		"as it is":   {text: text},
		"on Windows": {text: "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n")},
		"no quorum": {strings.Replace(text, "quorum = 2",
			"", 1), path + ": quorum: a quorum of 0 is impossible with 2 operators"},
		"a large quorum": {strings.Replace(text, "quorum = 2", "quorum = 3",
			1), path + ": quorum: a quorum of 3 is impossible with 2"},
		"no keys":     {"quorum = 1\nkeys = []\n", path + ": keys: 0 are listed"},
		"a short key": {strings.Replace(text, `"`, `"0`, 1), path + ": keys[1]: "},
		"a zero key": {"quorum = 1\nkeys = ['" + strings.Repeat("0", 64) + "']",
			path + ": keys[1]: it is missing or all zero"},
		"a weak key": {"quorum = 1\nkeys = ['01" + strings.Repeat("0", 62) + "']",
			path + ": keys[1]: it is a point of low order"},
		"another type":    {"quorum = 1\nkeys = 'x'", path + ": toml: line 2"},
		"bad syntax":      {"quorum = 1\nkeys =\n", path + ":2: "},
		"a word too much": {text + "name = 'x'\n", path + ": name: there is no such setting"},
		"deep brackets":   {"keys = " + strings.Repeat("[", 30<<10), path + ":"},
		"a long file":     {text + strings.Repeat("#", 32<<10), path + ": it is larger than 32 KiB"},
	} {
		if err := os.WriteFile(path, []byte(x.text), 0o644); err != nil {
			t.Fatal(err)
		}
		got, err := reconfig.ReadOperators(dir)
		if x.want == "" {
			if err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("%s: %v: %+v", name, err, got)
			}
			continue
		}
		if err == nil || !strings.HasPrefix(err.Error(), x.want) || len(err.Error()) > 400 {
			t.Errorf("%s: %v; want: %s", name, err, x.want)
		}
		brief(t, err)
	}
}

// TestLargestConfiguration: package config reads a cluster.toml as large as a document has room for, and no larger one.
func TestLargestConfiguration(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	text := cluster(t, 0, 0).Encode()
	text = append(text, bytes.Repeat([]byte("#"), reconfig.MaxCluster-len(text))...)
	if _, err := config.ParseCluster("", text); err != nil {
		t.Error(err)
	}
	if _, err := config.ParseCluster("", append(text, '#')); err == nil {
		t.Error("a larger one is read")
	}
	running := cluster(t, 0, 0)
	c := next(running)
	for i := range (reconfig.MaxCluster - 10<<10) / 71 { // a line for each
		c.Next.Clients = append(c.Next.Clients, [32]byte{1, byte(i), byte(i >> 8), byte(i >> 16)})
	}
	if size := len(document(t, c).Encode()); size < reconfig.MaxCluster {
		t.Errorf("it has %d bytes only", size)
	}
}

func TestSavedFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	textfiletest.Saved(t, "operators", string(operators(2, "alice", "bob").Encode()), func(data []byte) (any, error) {
		if err := os.WriteFile(filepath.Join(dir, reconfig.OperatorsFile), data, 0o600); err != nil {
			t.Fatal(err)
		}
		return reconfig.ReadOperators(dir)
	})
	change, err := os.ReadFile(filepath.Join("testdata", "rebased.json"))
	if err != nil {
		t.Fatal(err)
	}
	textfiletest.Saved(t, "change", string(change), reconfig.ParseDocument)
}
