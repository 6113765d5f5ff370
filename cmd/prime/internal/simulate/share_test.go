package simulate

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/sim/epochs"
	"github.com/primebft/prime/internal/sim/soak"
	"github.com/primebft/prime/internal/sim/world"
)

func TestEveryModeReportsTheJudgedShare(t *testing.T) {
	t.Parallel()
	var plain report
	var life lifeSum
	var changes epochsSum
	for _, accepted := range []int{10, 30} {
		plain.Bound.add(&world.Report{Held: 6, Judged: 5, Accepted: accepted})
		life.add(&soak.Report{Updates: 6, Judged: 5, Accepted: accepted})
		changes.add(&epochs.Report{Held: 5, Accepted: accepted})
	}
	for _, sum := range []any{plain, life, changes} {
		text, err := json.Marshal(sum)
		if err != nil || !strings.Contains(string(text), `"accepted":40,"judged":10,"judged_share":0.25`) {
			t.Errorf("%s, %v", text, err)
		}
	}
	var out strings.Builder
	plain.print(&out)
	life.print(&out)
	if strings.Count(out.String(), "10 of 40 accepted updates (25.0 %)") != 2 {
		t.Error(out.String())
	}
}
