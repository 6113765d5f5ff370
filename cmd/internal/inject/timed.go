package inject

import (
	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/lab/byzantine"
	"github.com/primebft/prime/internal/lab/intercept"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/attack"
)

// Timed is an attack that a replica runs from its start.
type Timed attack.Timed

// Option makes a replica run the attack. As in the C implementation, the first f replicas are its allies.
func (t Timed) Option(f int) prime.Option {
	var allies group.Set
	for id := 1; id <= f; id++ {
		allies = allies.With(group.ID(id))
	}
	var control byzantine.Switch
	control.Set(attack.Behaviour{Wrap: attack.Timed(t).Wrap}, allies)
	return intercept.Core(control.Wrap)
}
