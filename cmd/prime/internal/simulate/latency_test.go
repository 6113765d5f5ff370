package simulate

import (
	"strings"
	"testing"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/internal/commandline/commandtest"
)

// TestSimBound: a search reports its shares, and the command that it prints repeats its worst run.
func TestSimBound(t *testing.T) {
	t.Parallel()
	run := func(args []string) latencySum {
		r := prime.Run(append(args, "--json")...)
		if r.Code != commandline.ExitDone || !strings.Contains(r.Err, "seed 2 (wan, n = 4") {
			t.Fatalf("%v: exit code %d, progress %q", args, r.Code, r.Err)
		}
		return commandtest.Decode[latencySum](t, r.Out)
	}
	sum := run(strings.Fields("sim --bound --search --steps 2 --seeds 2 --long 2s"))
	if sum.Runs != 2 || len(sum.Seeds) != 1 || sum.JudgedShare != 1 || sum.ByzantineShare == 0 {
		t.Fatalf("%+v", sum)
	}
	quoted := strings.Split(sum.Seeds[0].Replay, "'")
	again := run(append(strings.Fields(quoted[0])[1:], quoted[1]))
	if again.Seeds[0].Closest != sum.Seeds[0].Closest {
		t.Errorf("the search found %+v, and its replay %+v", sum.Seeds[0], again.Seeds[0])
	}
	for _, flags := range []string{"--search", "--bound --disks", "--bound --steps 3", "--bound --strategy jump",
		"--bound --long 1ms"} {
		if r := prime.Run(strings.Fields("sim --seeds 1 " + flags)...); r.Code != commandline.ExitUsage {
			t.Errorf("%s: exit code %d: %s", flags, r.Code, r.Err)
		}
	}
}
