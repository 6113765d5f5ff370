package world

import (
	"fmt"
	"slices"
	"strings"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/sim/attack"
)

// Attacks lists the behaviours that Options.Attacks can name. "flood:KIND" is possible too, for every kind of message.
func Attacks() []attack.Behaviour { return attack.Behaviours() }

// CheckAttacks returns an error for a name that is none.
func CheckAttacks(names []string) error {
	for _, name := range names {
		if _, ok := attack.Named(name); ok {
			continue
		}
		return fmt.Errorf("unknown attack %.40q; use one of %s, or flood:KIND with a message kind, as in flood:RTT-PING",
			name, strings.Join(attack.Names(), ", "))
	}
	return nil
}

// force lets the attackers of a world do what is asked for. If there are none, one becomes one; attacks that take an ally, all f.
// Who attacks as leader leads view 1 or 2.
func (p *plan) force(names []string, seed uint64) {
	if len(names) == 0 || p.group.F() == 0 {
		return
	}
	want, leads := 1, false
	for _, name := range names {
		b, _ := attack.Named(name)
		leads = leads || b.Leader
		if name == "shared-key" || name == "reconciliation" {
			want = p.group.F()
		}
	}
	for id := range p.byzantine().All() {
		p.replicas[id.Index()].attacks = names
	}
	for i := int(seed % uint64(len(p.replicas))); p.byzantine().Len() < want; i = (i + 1) % len(p.replicas) {
		if r := &p.replicas[i]; r.crash == clock.Never {
			r.attacks = names
		}
	}
	if lead := p.group.Leader(1 + seed%2); leads && p.correct(lead) {
		i := slices.IndexFunc(p.replicas, func(r replicaPlan) bool { return len(r.attacks) > 0 })
		p.replicas[i], p.replicas[lead.Index()] = p.replicas[lead.Index()], p.replicas[i]
	}
}
