package succession

import (
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// A forced reconfiguration may leave at most f witnesses. Its completion takes their place: it is the operators' own
// statement that the epoch has begun (docs/adr/0031-survivors.md).

// completionRules is the first protocol version whose replicas all store completions.
const completionRules = 8

// WitnessesUnder is WitnessesOf for a caller that knows the anchor's operators. The last completed change that they
// have signed is a second anchor. Operators that only the chain names do not count: that change may be abandoned.
func WitnessesUnder(anchor *config.Cluster, operators reconfig.Operators, chain ...*reconfig.Document) *Witnesses {
	w := WitnessesOf(anchor, chain...)
	for i, d := range slices.Backward(chain) {
		if d.Completed() && d.CheckSigned(operators) == nil {
			w.completed = WitnessesOf(&d.Change.Next, chain[i+1:]...)
			break
		}
	}
	return w
}

// LacksCompletion reports whether d is a forced reconfiguration without a completion, although its survivors would
// store one. They run the next configuration. The checkpoint's form can be that of any earlier epoch, or of a backup.
func LacksCompletion(d *reconfig.Document) bool {
	return d.NeedsKey() && !d.Completed() && d.Change.Next.Rules >= completionRules
}

// SignsOnlyFinal reports whether the members of an epoch sign no roster of a change that can still be abandoned.
func SignsOnlyFinal(c *config.Cluster) bool { return c.Rules >= completionRules }

// MayDiscard reports whether a replica that has executed an ordinal may follow a confirmed chain. Witnesses prove only
// that one correct survivor has accepted a forced reconfiguration, and the others may have continued. So ordinals that
// the operators did not know of are discarded only if that change, or a later one by operators, is final: it is
// ordinary, is completed, or needs no completion (see LacksCompletion).
func MayDiscard(executed uint64, chain ...*reconfig.Document) bool {
	for _, d := range slices.Backward(chain) {
		switch {
		case !d.ByOperators():
		case !LacksCompletion(d):
			return true
		case executed > d.Change.Survivors.Newest:
			return false
		}
	}
	return true
}
