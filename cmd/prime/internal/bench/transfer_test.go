package bench

import (
	"strings"
	"testing"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/internal/commandline/commandtest"
)

// prime has the command that is tested.
var prime commandtest.Program[struct {
	Bench Command `cmd:""`
}]

// TestBenchTransferUsage: wrong flags are told before anything is started.
func TestBenchTransferUsage(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ args, says string }{
		{"bench --transfer 0", "1GiB"}, {"bench --transfer 5000GiB", "1 TiB"}, {"bench --transfer much", "64MiB"},
		{"bench --transfer 1MiB --liars lazy", "--liars"}, {"bench --transfer 1MiB --floor", "--floor"},
		{"bench --transfer 1MiB --strategy both", "--strategy"},
	} {
		if r := prime.Run(strings.Fields(c.args)...); r.Code != commandline.ExitUsage || !strings.Contains(r.Err, c.says) {
			t.Errorf("prime %s: exit %d\n%s", c.args, r.Code, r.Err)
		}
	}
}
