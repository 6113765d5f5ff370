package change

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/errkind"
	"github.com/primebft/prime/internal/sys/figures"
)

// Survivor is a replica that is left after the loss of a quorum.
type Survivor struct {
	Member
	Sealed operator.Sealed // everything that it has executed; zero before it was asked
}

// Selection is a state from which survivors can continue.
type Selection struct {
	operator.Sealed
	By []int // the survivors that have it
}

// Candidates returns the states that survivors have, the newest first.
func Candidates(left []*Survivor) (found []Selection) {
	for _, s := range left {
		i := slices.IndexFunc(found, func(c Selection) bool { return c.Sealed == s.Sealed })
		if i < 0 {
			i, found = len(found), append(found, Selection{Sealed: s.Sealed})
		}
		found[i].By = append(found[i].By, s.ID)
	}
	slices.SortStableFunc(found, func(a, b Selection) int { return cmp.Compare(b.Ordinal, a.Ordinal) })
	return found
}

// Pick returns the newest candidate that so many replicas have, or that of the replica that was named.
func Pick(found []Selection, from, least int) (Selection, error) {
	var had []string
	for _, c := range found {
		if from != 0 && slices.Contains(c.By, from) || from == 0 && len(c.By) >= least {
			return c, nil
		}
		had = append(had, fmt.Sprintf("%s: up to ordinal %d (%x)", strings.Join(figures.Replicas(c.By), " "),
			c.Ordinal, c.Digest[:4]))
	}
	if from != 0 {
		return Selection{}, errkind.Invalid(fmt.Errorf(
			"--from: r%d is not a survivor; specify one of the survivors (%s)", from,
			strings.Join(had, "; ")))
	}
	return Selection{}, errkind.Invalid(fmt.Errorf(
		"--from: no %d replicas have the same state, so no state can be proven "+
			"correct (%s); specify the replica that you trust", least, strings.Join(had, "; ")))
}
