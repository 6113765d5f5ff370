package etcdconf

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/primebft/prime/config"
)

func TestKeptRestore(t *testing.T) {
	dir, restored := t.TempDir(), config.Cluster{ID: [32]byte{1}, Epoch: 7}
	want := func(cluster [32]byte, epoch uint32, fails bool) {
		t.Helper()
		if got, err := KeptRestore(dir, cluster); got != epoch || (err != nil) != fails {
			t.Errorf("got %d, %v; want %d", got, err, epoch)
		}
	}
	want(restored.ID, 0, false)
	if err := KeepRevisions(dir, restored, true); err != nil {
		t.Fatal(err)
	}
	want(restored.ID, 7, false)
	want([32]byte{2}, 0, false) // the directory is used again after another restore
	for _, size := range []int64{1 << 30, 64, 10, 0} {
		if err := os.Truncate(filepath.Join(dir, KeepFile), size); err != nil {
			t.Fatal(err)
		}
		want(restored.ID, 0, true)
	}
	if err := KeepRevisions(dir, restored, false); err != nil {
		t.Fatal(err)
	}
	want(restored.ID, 0, false)
}
