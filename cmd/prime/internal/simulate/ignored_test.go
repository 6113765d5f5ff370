package simulate

import (
	"strings"
	"testing"

	"github.com/primebft/prime/cmd/internal/commandline"
)

// TestIgnoredFlags: a flag that the mode does not use causes a warning, and the command still runs.
func TestIgnoredFlags(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"--seeds 2":                                                           "",
		"--seeds 2 --cores 2 --auth client":                                   "--auth, --cores",
		"--seeds 2 --epochs --delivered --long 1s":                            "--long, --delivered",
		"--experiment lan --replicas 4 --clients 1":                           "",
		"--experiment lan --replicas 4 --clients 1 --disks --for 1s --epochs": "--disks, --for, --epochs",
	} {
		if testing.Short() && !strings.Contains(args, "--cores") { // the other modes take seconds
			continue
		}
		r := prime.Run(append([]string{"sim"}, strings.Fields(args)...)...)
		warned := strings.Contains(r.Err, "warning")
		if r.Code != commandline.ExitDone || warned != (want != "") || warned && !strings.Contains(r.Err, " "+want+": ") {
			t.Errorf("%s: exit code %d and %q, want a warning about %q", args, r.Code, r.Err, want)
		}
	}
}
