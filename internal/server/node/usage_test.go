package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/lab/transport/memory"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestUsageIsRecordedAtTheStart: a new directory has ApplicationFile before its application has executed anything, so a
// checkpoint that the replica fetches is not taken for one that it has made.
func TestUsageIsRecordedAtTheStart(t *testing.T) { vtime.Test(t, testUsageIsRecordedAtTheStart) }

func testUsageIsRecordedAtTheStart(t *testing.T) {
	cfg := durableCluster(t).config(1)
	n, err := openNode(cfg, echo, Options{Transport: memory.NewNetwork(4).Endpoint(1)})
	if err != nil {
		t.Fatal(err)
	}
	n.CloseNow()
	text, err := os.ReadFile(filepath.Join(cfg.Dir, datadir.ApplicationFile))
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
			g := &usageGuard{rules: rules, stored: &stored{1, content}}
			if err := g.admits(app.EnginesWay, 1); (err == nil) != (rules == feature.CheckpointContent.Since()) {
				t.Errorf("content %v under rules %d: %v", content, rules, err)
			}
		}
	}
}
