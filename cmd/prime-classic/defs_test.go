package main

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/cmd/internal/runcmd"
	"github.com/primebft/prime/cmd/prime-classic/internal/defs"
)

func TestGenKeysNamesChangedSettings(t *testing.T) {
	install(t, fourServers)
	write(t, "def.h", "#define NUM_F 2\n#define VARIABILITY_KLAT 10.0\n#define DELAY_ATTACK 1\n#define RECONF 1")
	for range 2 { // a new cluster, and an existing one
		expect(t, "./gen_keys --f 1", 0, "VARIABILITY_KLAT 10 is not applied: set suspect.k_lat", "apply DELAY_ATTACK",
			"NUM_F and NUM_K are not applied", "configuration manager is not supported")
	}
}

func TestSocketPaths(t *testing.T) {
	for dir, want := range map[string]string{
		"":  "/run/in7 /tmp/prime_client7 ",
		"s": "s/prime_replica7 s/prime_client7 warning: def.h: REPLICA_IPC_PATH is not applied",
	} {
		var warnings strings.Builder
		f := ipcFlags{Sockets: dir}
		f.locate(&warnings, defs.File{Name: "def.h", ReplicaPath: "/run/in"}, 7)
		if got := f.daemonPath + " " + f.applicationPath + " " + warnings.String(); !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAttackSettings(t *testing.T) {
	install(t, fourServers)
	for _, flags := range []string{"-d", "-d 5", "-d 5 0", "-d -5 1", "-d 5 NaN", "-a 2 -i 1", "-a 2 1e99"} {
		expect(t, "./prime "+flags, 2, "as in -d 1000 5")
	}
	expect(t, "./prime -a 4 1", 2, "use 1 to 3")
	flags := attackFlags{attackFlag{1000, time.Second}, attackFlag{3, time.Minute}}
	for id := 1; id <= 3; id++ {
		want := runcmd.Attack{Delay: true, Hold: time.Hour, Step: time.Millisecond, Every: time.Second,
			Inconsistent: 3, After: time.Minute, Reconciliation: id < 3}
		d := defs.File{DelayAttack: true, DelayTarget: time.Hour, ReconAttack: true}
		if got := flags.attack(io.Discard, d, id, 2); got != want {
			t.Errorf("server %d: got %+v, want %+v", id, got, want)
		}
	}
	if got := (attackFlags{}).attack(io.Discard, defs.Parse("def.h", ""), 1, 1); got != (runcmd.Attack{}) {
		t.Errorf("the defaults run the attack %+v", got)
	}
}
