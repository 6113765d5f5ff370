package reconfig_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/primebft/prime/internal/conf/reconfig"
)

// Old changes leave the memory and are served from their files, unless these are damaged.
func TestArchive(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	chain, all := open(t, dir), changes(t, 12, false)
	for _, d := range all {
		if err := chain.Begin(d); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []*reconfig.Chain{chain, open(t, dir)} {
		c.Archive(10)
		if kept := c.After(0); len(kept) != 7 || kept[0].Change.Epoch != 7 || c.ArchivedAfter(6) != nil {
			t.Fatalf("%d changes are in memory, want those of epochs 7 to 13", len(kept))
		}
		for i, d := range all[:5] {
			for _, old := range []*reconfig.Archived{c.ArchivedAfter(d.Change.Epoch - 1), c.FindArchived(d.Digest())} {
				if text, err := old.Read(); err != nil || !bytes.Equal(text, d.Encode()) {
					t.Errorf("epoch %d is read as %q: %v", d.Change.Epoch, text, err)
				}
			}
			if begun, err := c.Begun(d); !begun || err != nil || c.FormerConfigurations(10)[i] != d.Change.Before {
				t.Errorf("epoch %d is forgotten: %v", d.Change.Epoch, err)
			}
		}
	}
	if err := os.WriteFile(filepath.Join(dir, "epochs", "2.json"), all[1].Encode(), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := chain.ArchivedAfter(1).Read(); err == nil {
		t.Error("an altered file is served")
	}
}
