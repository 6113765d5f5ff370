package manage

import (
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/rpc/operator"
)

func TestSurvivorsMustAgreeOnOperators(t *testing.T) {
	forged, genuine := &reconfig.Operators{Quorum: 1}, &reconfig.Operators{Quorum: 2}
	for name, x := range map[string]struct{ file, first, want *reconfig.Operators }{
		"they agree":       {nil, genuine, genuine},
		"one knows none":   {nil, nil, genuine},
		"they differ":      {nil, forged, nil},
		"the file decides": {genuine, forged, genuine},
	} {
		c := &survey.Running{Cluster: config.Cluster{Epoch: 1, F: 2}}
		for _, o := range []*reconfig.Operators{x.first, genuine} {
			c.Members = append(c.Members, survey.Member{State: operator.State{Config: c.Digest(), Operators: o}})
		}
		p := &plan{running: c}
		if err := p.findLeft(c.Cluster, x.file); c.Operators != x.want || (err != nil) != (x.want == nil) {
			t.Errorf("%s: the operators are %v, want %v: %v", name, c.Operators, x.want, err)
		}
	}
}
