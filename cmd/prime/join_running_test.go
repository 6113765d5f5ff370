package main

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/peerinfo"
	"github.com/primebft/prime/internal/ops/survey"
)

// The peers are embedded replicas whose node.toml names the default application, which they ignore.
func TestJoinTakesTheSettingsOfThePeers(t *testing.T) {
	t.Parallel()
	dir, r4 := filepath.Join(t.TempDir(), "c"), t.TempDir()
	must(t, "init", "--dir", dir, "--preset", "geo", "--uplink-mbit", "1000", "--base-port", strconv.Itoa(freePorts(t, 8)))
	if err := os.Rename(filepath.Join(dir, "r4", config.KeyFile), filepath.Join(r4, config.KeyFile)); err != nil {
		t.Fatal(err)
	}
	join := []string{"join", "--dir", r4, "--running", filepath.Join(dir, config.ClusterFile)}
	peer := openReplica(t, filepath.Join(dir, "r1"))
	wantResult(t, command(join...), exitUsage, "--app, --preset: fewer than f+1 replicas")
	openReplica(t, filepath.Join(dir, "r2"))
	openReplica(t, filepath.Join(dir, "r3"))
	if err := peer.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantResult(t, command(join...), exitUsage, "--uplink-mbit: the other replicas pace")
	r := command(append(join, "--uplink-mbit", "1000")...)
	wantResult(t, r, exitDone, "start the replica with: the program that embeds the replica\n"+
		"for a Go service, that is PROGRAM -dir "+r4)
	got, want := loadReplica(t, r4).Node, loadReplica(t, filepath.Join(dir, "r1")).Node
	want.ID, want.App.Kind = 4, config.AppEmbedded
	if string(got.Encode()) != string(want.Encode()) || strings.Contains(r.out, "digest") {
		t.Errorf("%s\ngot  %+v\nwant %+v", r.out, got, want)
	}
}

func TestJoinTrustsNoSingleReplica(t *testing.T) {
	t.Parallel()
	for apps, want := range map[string]string{
		"echo socket socket": "socket", "echo socket": "", "echo echo socket socket": "", "away away socket": "",
	} {
		var members []survey.Member
		for app := range strings.FieldsSeq(apps) {
			m := survey.Member{State: peerinfo.Report{Setup: peerinfo.Setup{App: app}}}
			if app == "away" {
				m.Err = errors.New("no response")
			}
			members = append(members, m)
		}
		if got := agreedSetup(members, 2).App; got != want {
			t.Errorf("%s: got %q, want %q", apps, got, want)
		}
	}
}
