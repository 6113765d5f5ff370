package survey

import (
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/operator"
)

// r1 is Byzantine, and r2 has missed the change that replaced the operators.
func TestOperatorsAreOfTheRunningEpoch(t *testing.T) {
	retired, current := &reconfig.Operators{Quorum: 1}, &reconfig.Operators{Quorum: 2}
	c := &Running{Cluster: config.Cluster{Epoch: 2, F: 1, Replicas: []config.Replica{{ID: 1}, {ID: 2}, {ID: 3}, {ID: 4}}}}
	for i, o := range []*reconfig.Operators{retired, retired, current, current} {
		c.Members = append(c.Members, Member{Replica: c.Replicas[i],
			State: operator.State{Epoch: 2, Config: c.Digest(), Operators: o}})
	}
	c.Members[1].State.Epoch, c.Members[1].State.Config = 1, [32]byte{1}
	if got := c.agreedOperators(); got != current {
		t.Errorf("the operators are %v, want %v", got, current)
	}
	if c.Members = c.Members[:3]; c.agreedOperators() != nil {
		t.Error("one replica of the epoch names the operators")
	}
}
