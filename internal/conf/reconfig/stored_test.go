package reconfig_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/conf/reconfig"
)

// TestDamagedForcedChange checks that damage which leaves the file well-formed is detected, and that a peer cannot
// cause the same error with an invalid signature.
func TestDamagedForcedChange(t *testing.T) {
	t.Parallel()
	text := document(t, emergency(cluster(t, 1, 0)), "alice").Encode()
	text = bytes.Replace(text, []byte(`"newest": 100`), []byte(`"newest": 101`), 1)
	d, err := reconfig.ParseDocument(text)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	chain, err := reconfig.OpenChain(dir)
	if err == nil {
		err = chain.Begin(d)
	}
	if err == nil {
		_, err = reconfig.OpenChain(dir)
	}
	files, _ := filepath.Glob(filepath.Join(dir, "epochs", "*.json"))
	if err != nil || len(files) != 1 {
		t.Fatalf("stored %v: %v", files, err)
	}
	if err := os.WriteFile(files[0], text, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := reconfig.OpenChain(dir); err == nil || !strings.Contains(err.Error(), files[0]+": the file is damaged") {
		t.Errorf("opening a damaged file: %v", err)
	}
}
