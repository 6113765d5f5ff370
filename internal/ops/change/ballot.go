package change

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/sys/errkind"
	"github.com/primebft/prime/internal/sys/figures"
)

// Ballot counts one round of votes. It needs a quorum, including every voter that stays a member. A replica cannot
// prevent its own removal.
type Ballot struct {
	base     Base
	document *reconfig.Document
	voters   []Member

	votes       []reconfig.Vote // in the order of arrival
	first, last clock.Instant   // of their arrival
	refusals    Refusals
}

// NewBallot begins a round among the voters that Base.Voters has returned.
func NewBallot(b Base, d *reconfig.Document, voters []Member) *Ballot {
	return &Ballot{base: b, document: d, voters: voters, refusals: Refusals{}}
}

// Add records a voter's only answer, and reports whether that is a valid vote.
func (t *Ballot) Add(now clock.Instant, id int, v reconfig.Vote, err error) bool {
	if err == nil && v.Replica != id {
		err = fmt.Errorf("it voted as r%d", v.Replica)
	}
	if err = cmp.Or(err, v.Check(*t.base.Cluster, t.document)); err != nil {
		t.refusals[id] = err
		return false
	}
	if len(t.votes) == 0 {
		t.first = now
	}
	t.votes, t.last = append(t.votes, v), now
	return true
}

// Enough reports whether no further vote is needed.
func (t *Ballot) Enough() bool {
	for _, m := range Staying(t.voters, t.document.Change.Next) {
		if !slices.ContainsFunc(t.votes, func(v reconfig.Vote) bool { return v.Replica == m.ID }) {
			return false
		}
	}
	return len(t.votes) >= Quorum(*t.base.Cluster)
}

// Lost reports whether a voter that stays has refused.
func (t *Ballot) Lost() bool {
	return slices.ContainsFunc(Staying(t.voters, t.document.Change.Next), func(m Member) bool {
		return t.refusals[m.ID] != nil
	})
}

// Refusers returns the sorted IDs of the voters that have refused.
func (t *Ballot) Refusers() []int { return slices.Sorted(maps.Keys(t.refusals)) }

// Judge returns OK if there are enough votes, and otherwise Failed. It returns Again unless all votes are recent,
// because a vote shows only that the replica could carry out the change when it was cast.
func (t *Ballot) Judge(now clock.Instant, started Started) (Outcome, error) {
	if !t.Enough() {
		return Failed, t.refused(t.refusals, started)
	}
	if max(t.last.Sub(t.first), now.Sub(t.last)) > membership.VoteLife {
		slowest := t.votes[len(t.votes)-1].Replica
		return Again, t.refused(Refusals{slowest: errors.New("its votes come too long after the others; check its disk")},
			started)
	}
	return OK, nil
}

// Certificate returns the update that commits the change.
func (t *Ballot) Certificate() ([]byte, error) {
	decision, err := reconfig.NewDecision(*t.base.Cluster, t.document, t.votes)
	return decision.Payload(), err
}

// refused returns the error for replicas that do not vote. Like replicas that are down, they can be left out if the
// others are a quorum before and after the change.
func (t *Ballot) refused(by Refusals, started Started) error {
	var absent []int
	for _, r := range t.base.Replicas {
		if by[r.ID] != nil || !slices.ContainsFunc(t.voters, func(m Member) bool { return m.ID == r.ID }) {
			absent = append(absent, r.ID)
		}
	}
	remedy := Repeat
	if _, _, err := t.base.Voters(t.document.Change.Next, absent, started); err == nil {
		remedy += ", or add --absent " + strings.Join(figures.Replicas(slices.Sorted(maps.Keys(by))), ",")
	}
	return Rejection{by.Text("%s did not vote for the change: %s"), remedy}
}

// Rejection is the error of a change that replicas cannot carry out. Its text does not say whether the change can still
// take effect, because that depends on the stage.
type Rejection struct{ Cause, Remedy string }

// Repeat is the usual remedy.
const Repeat = "repeat the command when that is fixed"

func (r Rejection) Error() string { return r.Cause + "; " + r.Remedy }
func (Rejection) Unwrap() error   { return errkind.ErrUnavailable }

// Refusals has the reason of each replica that has refused a request, by its ID.
type Refusals map[int]error

// Text applies a format to the replicas that gave each reason, and to that reason.
func (r Refusals) Text(format string) string {
	byReason := map[string][]int{}
	for _, id := range slices.Sorted(maps.Keys(r)) {
		byReason[r[id].Error()] = append(byReason[r[id].Error()], id)
	}
	var all []string
	for why, ids := range byReason {
		all = append(all, fmt.Sprintf(format, strings.Join(figures.Replicas(ids), ", "), why))
	}
	slices.Sort(all)
	return strings.Join(all, "; ")
}
