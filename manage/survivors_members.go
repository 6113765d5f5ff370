package manage

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/errkind"
	"github.com/primebft/prime/internal/sys/figures"
)

// Which replicas a forced reconfiguration keeps, and whether they can order updates.

// survivorRemedy applies to a replica that waits for a new key, and does not offer its write-ahead log.
const survivorRemedy = "if a replica still has its write-ahead log, and no intruder has had its disk, stop it, run " +
	"prime recover --survivor --dir DIR, start it, and repeat this command; otherwise name it in --replace-replica or " +
	"--remove-replica"

func names(ids []int) string { return strings.Join(figures.Replicas(ids), " ") }

// givesUp reports whether the operator has named a replica for removal or replacement.
func (c *Change) givesUp(m survey.Member) bool {
	return slices.Contains(c.Remove, m.ID) ||
		slices.ContainsFunc(c.Replace, func(r config.Replica) bool { return r.ID == m.ID })
}

// lose returns the survivors, and the edits that remove the unreachable replicas which the operator has not named.
// responding lists the replicas that respond although they have an Err. It refuses if the cluster could still decide a
// change.
func (c *Change) lose(running *survey.Running, responding []int) (left []*change.Survivor, _ config.Edits, err error) {
	edits := c.Edits
	sizes := group.MustNew(running.F, running.K)
	if err := c.checkNamed(running); err != nil {
		return nil, edits, err
	}
	edits.Remove = slices.Clone(edits.Remove)
	var undecided []error
	n := len(edits.Add) + len(running.Members)
	for _, m := range running.Members {
		switch {
		case slices.Contains(c.Remove, m.ID):
			n--
		case c.givesUp(m):
		case m.Err == nil:
			left = append(left, &change.Survivor{Member: m})
		case slices.Contains(c.Absent, m.ID):
		case slices.Contains(responding, m.ID):
			undecided = append(undecided, fmt.Errorf("--survivors: r%d responds, but not as a replica of epoch %d (%v); "+
				"keep it with --absent r%[1]d if its data directory is intact, or name it in --replace-replica or "+
				"--remove-replica", m.ID, running.Epoch, m.Err))
		default:
			edits.Remove, n = append(edits.Remove, m.ID), n-1
		}
	}
	switch {
	case len(left) == 0:
		return nil, edits, change.Unavailable("no surviving replica was found (see above)")
	case voters(left) >= sizes.Quorum():
		return nil, edits, fmt.Errorf("%d replicas respond, and %d are enough for a normal change; "+
			"omit --survivors, or use --remove-replica for replicas that respond but must be treated as lost",
			len(left), sizes.Quorum())
	case len(undecided) > 0:
		return nil, edits, errkind.Invalid(errors.Join(undecided...))
	}
	if _, err := group.ForSize(n); err != nil {
		return nil, edits, fmt.Errorf("%d replicas are not a valid cluster size; replace the lost replicas with "+
			"--replace-replica, or remove one more with --remove-replica r%d", n, left[len(left)-1].ID)
	}
	edits.Settings, err = resized(sizes, n, edits.Settings)
	return left, edits, err
}

// checkNamed refuses an absent replica that is no member, and a new replica with the keys of a member. The latter is
// usually the public key file of the lost machine, whose private key or votes the next epoch would wait for.
func (c *Change) checkNamed(running *survey.Running) error {
	if err := baseOf(running).CheckAbsent(c.Absent); err != nil {
		return err
	}
	for _, r := range slices.Concat(c.Replace, c.Add) {
		for _, m := range running.Replicas {
			if r.PublicKey.Equal(m.PublicKey) || bytes.Equal(r.PublicKey, m.Permanent()) {
				return errkind.Invalid(fmt.Errorf("--survivors: the new r%d has the key of r%d in epoch %d; create a new "+
					"key with prime keygen, or keep the replica with --absent r%[2]d if its data directory is intact",
					r.ID, m.ID, running.Epoch))
			}
		}
	}
	return nil
}

// resized adds f and k for n replicas to the settings. It prefers sizes that tolerate as many faults, and lowers f only if
// the settings name it.
func resized(now group.Group, n int, settings []string) ([]string, error) {
	named := map[string]int{}
	for _, s := range settings {
		name, text, _ := strings.Cut(s, "=")
		if value, err := strconv.Atoi(strings.TrimSpace(text)); err == nil {
			named[strings.TrimSpace(name)] = value
		}
	}
	var sizes []group.Group // that the settings allow, by descending f
	for f := (n - 1) / 3; f >= 0; f-- {
		then, err := group.New(f, (n-1-3*f)/2)
		wantF, hasF := named["f"]
		wantK, hasK := named["k"]
		if err == nil && then.N() == n && (!hasF || wantF == f) && (!hasK || wantK == then.K()) {
			sizes = append(sizes, then)
		}
	}
	if len(sizes) == 0 {
		return settings, nil // Edit reports that the named sizes do not fit
	}
	then := sizes[max(0, slices.IndexFunc(sizes, func(g group.Group) bool {
		return g.F() >= now.F() && g.F()+g.K() >= now.F()+now.K()
	}))]
	if _, ok := named["f"]; !ok && then.F() < now.F() {
		return nil, errkind.Invalid(fmt.Errorf("--survivors: the cluster would change from %s to %s, and tolerate fewer "+
			"faults; name each unreachable replica in --replace-replica or --absent, or add f=%d to accept that",
			now, then, then.F()))
	}
	return append(slices.Clone(settings), fmt.Sprintf("f=%d", then.F()), fmt.Sprintf("k=%d", then.K())), nil
}

// isEmpty reports whether a replica asks its peers for lost state, and has executed nothing.
func isEmpty(s operator.State) bool { return s.Doing == node.StateStarting && s.Executed == 0 }

// doubtsState reports whether a replica may have lost its votes, as after a damaged log or a start from a copy. It
// signs nothing until a quorum of its peers runs, or all of them have answered.
func doubtsState(s operator.State) bool {
	return s.Doing == node.StateRenewing || s.Doubts && s.Recalls != nil
}

// voters counts the replicas that could vote for a normal change.
func voters(left []*change.Survivor) (count int) {
	for _, s := range left {
		if !isEmpty(s.State) && !doubtsState(s.State) {
			count++
		}
	}
	return count
}

// checkQuorum refuses a forced reconfiguration whose epoch depends on replicas that cannot start without a quorum of
// that epoch. An absent replica that shows no loss counts, because the operator says that it will return.
func (p *plan) checkQuorum() error {
	n, quorum, ready := len(p.next.Replicas), change.Quorum(p.next), len(p.fresh())
	var blank, doubting, retired []int
	for _, m := range change.Staying(p.running.Members, p.next) {
		switch {
		case errors.As(m.Err, new(*clientwire.OtherKeyError)):
			blank = append(blank, m.ID)
		case m.State.KeyRetired:
			retired, doubting = append(retired, m.ID), append(doubting, m.ID)
		case isEmpty(m.State) && m.Err != nil: // a survivor whose directory is blank refuses the change itself
			blank, doubting = append(blank, m.ID), append(doubting, m.ID)
		case doubtsState(m.State) && !isEmpty(m.State):
			doubting = append(doubting, m.ID)
		case m.Err == nil:
			ready++
		}
	}
	_, absent := p.staying()
	switch {
	case ready >= quorum:
	case n-len(blank) < quorum:
		return errkind.Invalid(fmt.Errorf("--absent: %s lost the data directory or the session key, so the next epoch "+
			"would have no quorum; %s", names(blank), reconfig.QuorumLossRemedy))
	case n-len(blank)-len(retired) < quorum:
		return errkind.Invalid(fmt.Errorf("--survivors: the next epoch would have no quorum: %s discarded the state and "+
			"the session key, as after prime recover; %s", names(retired), survivorRemedy))
	case len(doubting) > 0 && len(absent) > 0:
		return errkind.Invalid(fmt.Errorf("--absent: %s lost part or all of the write-ahead log, or started from a copy, "+
			"and can start the next epoch only if all of its replicas are available; remove or replace %s",
			names(doubting), names(absent)))
	}
	return nil
}
