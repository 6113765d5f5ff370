package simulate

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/cmd/internal/commandline/commandtest"
)

// TestScale: each group has its figures, as a table, as JSON and as a picture, and a larger one makes more of an
// update.
func TestScale(t *testing.T) {
	t.Parallel()
	plot := filepath.Join(t.TempDir(), "scale.svg")
	args := []string{"sim", "--experiment", "scale", "--replicas", "4,7", "--clients", "20", "--propose", "20ms"}
	r := commandtest.Decode[experimentReport](t, prime.Must(t, append(args, "--json", "--plot", plot)...))
	if len(r.Curves) != 2 || r.Cores != 4 || r.Costs.VerifyReplica == 0 {
		t.Fatalf("%+v", r)
	}
	small, large := r.Curves[0].Points[0], r.Curves[1].Points[0]
	if small.ThroughputPerS == 0 || small.OrdinalsPerS > 55 || small.Messages == 0 {
		t.Errorf("four replicas: %+v", small)
	}
	if large.Signatures <= small.Signatures || large.Verifications <= small.Verifications ||
		large.Messages <= small.Messages {
		t.Errorf("seven replicas make less of an update than four: %+v, %+v", large, small)
	}
	if text, err := os.ReadFile(plot); err != nil || !strings.Contains(string(text), "20 clients") {
		t.Errorf("the picture does not say how many clients there are, or cannot be read: %v", err)
	}
	if table := prime.Must(t, args...); strings.Count(table, "\n") != 4 || !strings.Contains(table, "updates/s") {
		t.Errorf("two groups should have a row each:\n%s", table)
	}
}
