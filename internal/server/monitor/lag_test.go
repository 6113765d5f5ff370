package monitor

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/sys/health"
)

// The peers execute 500 ordinals per second. Only a lasting lag of more than a second is reported.
func TestReplicaThatStaysBehindIsReported(t *testing.T) {
	t.Parallel()
	for k, text := range []string{"by 600 ordinals: with k = 0", "by 600 ordinals: it uses up one of the k = 1"} {
		l, warnings, target := lag{k: k}, health.New(slog.New(slog.DiscardHandler)), uint64(1000)
		for i, phase := range []struct {
			seconds  int
			behind   uint64
			warnings int
		}{{30, 400, 0}, {9, 600, 0}, {1, 0, 0}, {9, 600, 0}, {1, 600, 1}, {30, 600, 1}, {1, 400, 0}} {
			for range phase.seconds {
				target += 500
				l.sample(target-phase.behind, target, warnings)
			}
			all := warnings.All()
			if len(all) != phase.warnings || len(all) > 0 && (all[0].Name != "behind" || !strings.Contains(all[0].Text, text)) {
				t.Errorf("k = %d, phase %d: %+v", k, i, all)
			}
		}
	}
}
