package bundle

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestListOmitsTheHashesOfBlocks(t *testing.T) {
	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, "checkpoints", "blocks", "0123abcd"), 0o700); err != nil {
		t.Fatal(err)
	}
	if text := string(list(dir)); !strings.Contains(text, "checkpoints/blocks") || strings.Contains(text, "0123abcd") {
		t.Errorf("the list is:\n%s", text)
	}
}
