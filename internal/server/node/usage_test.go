package node

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/transport/memory"
)

// TestUsageIsRecordedAtTheStart: a new directory has ApplicationFile before its application has executed anything, so a
// checkpoint that the replica fetches is not taken for one that it has made.
func TestUsageIsRecordedAtTheStart(t *testing.T) {
	cfg := durableCluster(t).config(1)
	n, err := Open(cfg, echo, Options{Transport: memory.NewNetwork(4).Endpoint(1)})
	if err != nil {
		t.Fatal(err)
	}
	n.CloseNow()
	text, err := os.ReadFile(filepath.Join(cfg.Dir, ApplicationFile))
	if err != nil || !strings.HasSuffix(string(text), `"way":""}`+"\n") {
		t.Errorf("got %q, %v; want a record without a way", text, err)
	}
}

// TestFirstEpochWithSnapshots: without ApplicationFile, a checkpoint with records admits a late snapshotter only under
// rules that release 3 cannot have run.
func TestFirstEpochWithSnapshots(t *testing.T) {
	t.Parallel()
	for _, content := range []delivery.Content{delivery.History, delivery.Recent} {
		for _, rules := range []int{feature.CheckpointContent.Since() - 1, feature.CheckpointContent.Since()} {
			n := &Node{}
			n.cfg.Cluster.Rules, n.app.stored = rules, &stored{1, content}
			if err := n.admits(app.EnginesWay, 1); (err == nil) != (rules == feature.CheckpointContent.Since()) {
				t.Errorf("content %v under rules %d: %v", content, rules, err)
			}
		}
	}
}

// TestUnwrittenUsageIsRemoved: if the way of the application cannot be recorded, the earlier record without a way does
// not stay, because the next start would admit any application.
func TestUnwrittenUsageIsRemoved(t *testing.T) {
	cfg := durableCluster(t).config(1)
	n, err := Open(cfg, echo, Options{Transport: memory.NewNetwork(4).Endpoint(1)})
	if err != nil {
		t.Fatal(err)
	}
	n.CloseNow()
	// Files are created under the directory's old name, so that fails as on a full disk, while removing them works.
	n.cfg.Dir += "-moved"
	if err := os.Rename(cfg.Dir, n.cfg.Dir); err != nil {
		t.Fatal(err)
	}
	n.uses(app.EnginesWay)
	if text, err := os.ReadFile(filepath.Join(n.cfg.Dir, ApplicationFile)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %q, %v; want no record", text, err)
	}
}
