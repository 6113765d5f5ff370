package config

import (
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/sys/textfile/textfiletest"
)

// TestSavedFiles: every file that a user may save again is read as it was, or refused with the cause.
func TestSavedFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	key := strings.Repeat("ab", 32)
	write := func(name string, data []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	c, err := Load(filepath.Join(create(t, 1, 0), "r1"))
	if err != nil {
		t.Fatal(err)
	}
	private := filepath.Join(dir, "own.key")
	if err := WriteKey(private, c.Key, "a test"); err != nil {
		t.Fatal(err)
	}
	keyText, err := os.ReadFile(private)
	if err != nil {
		t.Fatal(err)
	}
	block := func(kind string, size int, headers map[string]string) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Headers: headers, Bytes: make([]byte, size)}))
	}
	for name, f := range map[string]struct {
		text string
		read func(path string) (any, error)
	}{
		"clients":      {"# HMIs\n\"" + key + "\", # one\n", func(p string) (any, error) { return ReadClients(p) }},
		"hosts":        {"1 h1\n2,h2:7100\n3;h3\n\"4\"\t\"h4\"\n", func(p string) (any, error) { return ReadHosts(p) }},
		"cluster.toml": {string(c.Cluster.Encode()), func(p string) (any, error) { return LoadCluster(p) }},
		"node.toml":    {string(c.Node.Encode()), func(p string) (any, error) { return loadFile(p, ParseNode) }},
		"replica.key":  {string(keyText), func(p string) (any, error) { return ReadKey(p) }},
		"public file": {string(c.Cluster.Replicas[0].EncodePublic()),
			func(p string) (any, error) { return loadFile(p, ParsePublic) }},
		"share.key": {block(pemShare, secretShare, map[string]string{pemPublic: strings.Repeat("ab", publicShare)}),
			func(p string) (any, error) { return ReadShare(p) }},
		"dealing": {block(pemDealing, 100, nil), func(p string) (any, error) { return ReadDealing(p) }},
	} {
		textfiletest.Saved(t, name, f.text, func(data []byte) (any, error) { return f.read(write(name, data)) })
	}
	_, err = ReadClients(write("clients", []byte(key+"\nHMI\n")))
	if p := Problems(err); len(p) != 1 || p[0].Line != 2 || strings.Contains(p[0].Remedy, "quotes") {
		t.Errorf("%v, want the line, and a remedy that helps", err)
	}
}
