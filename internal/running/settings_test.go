package running

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/sys/fsutil"
)

// TestSettingsElsewhere: a replica's folder gets what it lacks from another one, keeps what it has, and follows when
// the other one has moved.
func TestSettingsElsewhere(t *testing.T) {
	t.Parallel()
	top := t.TempDir()
	testcluster.New(t, testcluster.Options{Dir: filepath.Join(top, "c")})
	from, dir := filepath.Join(top, "c", "r1"), filepath.Join(top, "data", "r1")
	for range 2 {
		if err := (Flags{Settings: from}).link(dir); err != nil {
			t.Fatal(err)
		}
		cfg, err := config.Load(dir)
		if err != nil {
			t.Fatal(err)
		}
		newer := append(cfg.Cluster.Encode(), "# newer\n"...)
		if err := fsutil.Replace(filepath.Join(dir, config.ClusterFile), newer); err != nil {
			t.Fatal(err)
		}
		moved := from + ".moved"
		if err := os.Rename(from, moved); err != nil {
			t.Fatal(err)
		}
		from = moved
	}
	text, err := os.ReadFile(filepath.Join(dir, config.ClusterFile))
	if err != nil || !strings.HasSuffix(string(text), "# newer\n") {
		t.Errorf("what the replica has written is gone: %v", err)
	}
	text, err = os.ReadFile(filepath.Join(from, config.ClusterFile))
	if err != nil || strings.Contains(string(text), "newer") {
		t.Errorf("the settings have changed: %v", err)
	}
	err = Flags{Settings: filepath.Join(top, "nowhere")}.link(dir)
	if err == nil || !strings.Contains(err.Error(), "--settings") {
		t.Errorf("a folder that is not there: %v", err)
	}
}
