package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/group"
)

func TestChangeLogNamesMissingEpochs(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 0))
	for i := range 3 {
		wantResult(t, c.change(fmt.Sprint("name=c", i)), exitDone, "")
	}
	c.mu.Lock()
	c.chain = c.chain[2:]
	c.mu.Unlock()
	r := command("change", "log", "--dir", c.dir, "--json")
	wantResult(t, r, exitFailed, "epochs 2 to 3 are missing")
	if log := decode[[]loggedChange](t, r.out); len(log) != 1 || log[0].Epoch != 4 {
		t.Errorf("%+v", log)
	}
	gaps := checkEpochs([]loggedChange{{Epoch: 2}, {Epoch: 4}}, 7)
	if !strings.Contains(fmt.Sprint(gaps), "of epoch 3, epochs 5 to 7 are missing") || checkEpochs(nil, 1) != nil {
		t.Error(gaps)
	}
}

func TestChangeLogBeginsWithARestore(t *testing.T) {
	t.Parallel()
	survivors := &reconfig.Survivors{Ordinal: 9, Backup: &reconfig.Backup{}}
	first := logged(&reconfig.Document{Change: reconfig.Change{Epoch: 3, Survivors: survivors}})
	if err := checkEpochs([]loggedChange{first}, 3); err != nil || !strings.Contains(first.title(), "from a backup") {
		t.Errorf("%s: %v", first.title(), err)
	}
	if err := checkEpochs([]loggedChange{first}, 4); !strings.Contains(fmt.Sprint(err), "of epoch 4 are missing") {
		t.Error(err)
	}
}

func TestChangeLogOfAnAddedReplica(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 0))
	wantResult(t, c.change("name=later"), exitDone, "")
	dir := t.TempDir()
	current, err := os.ReadFile(filepath.Join(c.dir, config.ClusterFile))
	err = errors.Join(err, os.WriteFile(filepath.Join(dir, config.ClusterFile), current, 0o600),
		os.WriteFile(filepath.Join(dir, config.NodeFile), nil, 0o600))
	if err != nil {
		t.Fatal(err)
	}
	wantResult(t, command("change", "log", "--dir", dir), exitFailed, "epoch 2 are missing")
	if r := command("change", "log", "--dir", dir, "--json"); r.code != exitDone || !strings.Contains(r.err, "epoch 2") {
		t.Errorf("--json: %+v", r)
	}
}
