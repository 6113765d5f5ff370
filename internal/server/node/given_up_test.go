package node

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestGivenUpUpdatesAreWrittenDown: survivors go on from an earlier state than a replica has. What that has executed
// since is in a file, and nothing else.
func TestGivenUpUpdatesAreWrittenDown(t *testing.T) { vtime.Test(t, testGivenUpUpdatesAreWrittenDown) }

func testGivenUpUpdatesAreWrittenDown(t *testing.T) {
	c := newCluster(t, 0, 0, func(_ *config.Cluster, n *config.Node) { n.Storage.Mode = config.StorageDurable })
	n, file := c.open(1, echo, Options{Check: true}), filepath.Join(c.config(1).Dir, datadir.GivenUpFile)
	c.runAll(2, 1)
	from := n.Records().Position().Ordinal
	if some, err := n.SaveRolledBack(from); some || err != nil {
		t.Fatalf("there is something to give up, %v, error %v", some, err)
	}
	if _, err := os.Stat(file); err == nil {
		t.Error("nothing is given up, and there is a file of it")
	}
	c.runAll(1, 1)
	if some, err := n.SaveRolledBack(from); !some || err != nil {
		t.Fatalf("there is something to give up, %v, error %v", some, err)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var update struct{ Payload []byte }
	lines := json.NewDecoder(bytes.NewReader(text))
	if err := lines.Decode(&update); err != nil || string(update.Payload) != "r1-0" || lines.More() {
		t.Errorf("%v: these are given up:\n%s", err, text)
	}
}
