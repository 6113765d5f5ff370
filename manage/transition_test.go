package manage

import (
	"crypto/ed25519"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
)

// chainMember is a replica that only serves one change.
type chainMember struct {
	operator.Member
	change *reconfig.Document
}

func (m chainMember) Chain(uint32) []*reconfig.Document { return []*reconfig.Document{m.change} }

// The change lowers f from 1 to 0, moves r2 and r3, and adds a member with ID 1.
func TestCompareCountsOnlyRunningMembers(t *testing.T) {
	for name, x := range map[string]struct {
		showing []group.ID
		want    change.Fate
	}{
		"f+1 members":             {[]group.ID{2, 3}, change.Enacted},
		"f members":               {[]group.ID{2}, change.Untraced},
		"f members and a new one": {[]group.ID{1, 2}, change.Untraced},
	} {
		t.Run(name, func(t *testing.T) {
			vtime.Test(t, func(t *testing.T) {
				if got := shownTransition(t, x.showing).compare(); got != x.want {
					t.Errorf("the fate is %v, want %v", got, x.want)
				}
			})
		})
	}
}

// shownTransition returns a transition whose change is served by some members of the next epoch.
func shownTransition(t *testing.T, showing []group.ID) *transition {
	public := func(name string) ed25519.PublicKey { return gatewaytest.Key(name).Public().(ed25519.PublicKey) }
	running := config.Cluster{Name: "test", ID: [32]byte{1}, Epoch: 1, Rules: config.NewestRules, F: 1,
		Auth: config.AuthReplica, Verification: config.VerificationRule, Limits: config.DefaultLimits()}
	for i, key := range []string{"replaced", "r2", "r3", "removed"} {
		r := config.Addresses(i+1, config.BasePort, config.Host{Host: "127.0.0.1"})
		r.PublicKey = public(key)
		running.Replicas = append(running.Replicas, r)
	}
	next, servers := running, gatewaytest.New(t, group.MustNew(0, 1), nil).Replicas
	next.Epoch, next.F, next.K, next.Replicas = 2, 0, 1, slices.Clone(running.Replicas[:3])
	for i, s := range servers {
		next.Replicas[i].ClientAddress, next.Replicas[i].PublicKey = s.Address, public(s.ID.String())
	}
	d, err := reconfig.NewDocument(reconfig.Change{Cluster: next.ID, Epoch: 2, Before: running.Digest(), Next: next,
		Until: time.Now(), Operators: reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{public("alice")}}})
	if err != nil {
		t.Fatal(err)
	}
	for _, id := range showing {
		servers[id.Index()].Again(t, func(cfg *gateway.Config) {
			cfg.Operator = func(conn net.Conn) { _ = operator.Serve(conn, chainMember{change: d}) }
		})
	}
	return &transition{plan: &plan{call: &call{ctx: t.Context()}, next: d.Change.Next, document: d,
		running: &survey.Running{Cluster: running}}}
}
