package bench

import (
	"errors"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/ops/survey"
)

func TestLoadNeedsABuiltInApplication(t *testing.T) {
	for reports, want := range map[string]bool{
		"echo,echo,echo,echo": true,
		"echo,echo,down,down": true,
		"none,none,none,none": false,
		"echo,echo,none,down": false,
		"echo,,,":             false, // the only report may be that of a Byzantine replica
	} {
		var cluster survey.Running
		cluster.F = 1
		for report := range strings.SplitSeq(reports, ",") {
			var m survey.Member
			if m.State.BuiltIn = report; report == "down" {
				m.Err = errors.New("no response")
			}
			cluster.Members = append(cluster.Members, m)
		}
		if got := runsBuiltIn(&cluster); got != want {
			t.Errorf("%s: built in is %t", reports, got)
		}
	}
}
