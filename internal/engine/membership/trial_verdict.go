package membership

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/sys/figures"
)

// triedUnit is the precision of Report.Tried, which unauthenticated peers can read.
const triedUnit = 16 << 20

// FetchError says why OpRestore got no checkpoint.
type FetchError string

func (e FetchError) Error() string { return string(e) }

// The values of FetchError.
const (
	ErrNothingToRestore FetchError = "the running epoch gives this replica no checkpoint"
	ErrNoCheckpoint     FetchError = "the peers show no checkpoint"
	ErrDenied           FetchError = "the peers do not let this replica read their state"
)

// TrialVerdict is the judgement of the checks that a trial has performed so far.
type TrialVerdict struct {
	Refusal error // nil if no check has failed
	Passed  bool  // all checks were performed, and none has failed

	Dialed    bool     // the checks include OpReach
	Unreached []Digest // if Dialed: the new Report.Unreached, also after a refusal
	Tried     uint64   // if Passed: the new Report.Tried
	Guests    []Digest // if Passed: the keys of the new members, which may now read the state for their own trials

	Waited time.Duration // the time without work, which does not lengthen the pause before the next trial
}

// Judge returns the verdict on the results of a prefix of Checks.
func (t *Trial) Judge(results []TrialResult) TrialVerdict {
	var v TrialVerdict
	var took time.Duration
	var stateBytes uint64
	for _, r := range results {
		took += r.Took
		switch r.Op {
		case OpListen, OpResolve, OpOverlay:
			v.Waited += r.Took
		case OpReach:
			v.Waited += r.Took
			v.Dialed, v.Unreached = true, t.unreached(r)
		case OpCheckpoint:
			v.Waited += r.Waited
			stateBytes = r.Bytes
		case OpRestore:
			v.Waited += r.Waited
		}
		v.Refusal = t.refusal(r)
		if v.Refusal == nil {
			continue
		}
		if r.Op == OpConnect || v.Refusal.Error() == reconfig.CannotRead {
			v.Waited = took // no state was fetched, and the operator's command asks again soon
		}
		return v
	}
	v.Passed = len(results) == len(t.Checks())
	if v.Passed {
		v.Tried, v.Guests = stateBytes-stateBytes%triedUnit, t.guests()
	}
	return v
}

// refusal returns why one result forbids the vote, or nil.
func (t *Trial) refusal(r TrialResult) error {
	switch r.Op {
	case OpReach:
		return t.reachRefusal(r)
	case OpConnect:
		return connectRefusal(r)
	case OpRestore:
		return t.restoreRefusal(r.Err)
	}
	switch {
	case r.Err == nil:
		return nil
	case r.Op == OpOverlay && t.Direct: // OpReach tries the direct links instead
		return nil
	case r.Op == OpCheckpoint, r.Op == OpSpace: // their errors name the step and the remedy
		return r.Err
	case r.Op == OpRoom:
		return fmt.Errorf("%s, which needs %s: %w; free up space, or raise the quota", reconfig.CannotJoin,
			figures.Bytes(int(r.Bytes)), r.Err)
	}
	return CannotRun(t.ID, t.Change.Change.Next.Epoch, r.Err)
}

// CannotRun is the refusal of a replica that could not continue in the next epoch.
func CannotRun(id int, epoch uint32, why error) error {
	return fmt.Errorf("r%d could not run epoch %d: %w", id, epoch, why)
}

func (t *Trial) reachRefusal(r TrialResult) error {
	failures, enough := r.tally()
	if enough {
		return nil
	}
	why := append([]string{fmt.Sprintf("it would reach fewer than %d replicas", r.Needed+1)}, failures...)
	return CannotRun(t.ID, t.Change.Change.Next.Epoch,
		fmt.Errorf("%s; correct the addresses, node.toml or the firewall", strings.Join(why, "; ")))
}

func connectRefusal(r TrialResult) error {
	failures, enough := r.tally()
	if enough {
		return nil
	}
	return fmt.Errorf("%s: %s: it would not reach a quorum; open its peers' firewalls for its address, and move peers "+
		"in a change of their own", reconfig.CannotJoin, strings.ReplaceAll(strings.Join(failures, "; "), "\n", "; "))
}

func (t *Trial) restoreRefusal(err error) error {
	switch {
	case err == nil, errors.Is(err, ErrNothingToRestore):
		return nil
	case errors.Is(err, ErrNoCheckpoint) && !t.Snapshots:
		return nil
	case errors.Is(err, ErrNoCheckpoint), errors.Is(err, ErrDenied): // its peers have not tried the change yet
		return errors.New(reconfig.CannotRead)
	}
	return fmt.Errorf("%s: %w", reconfig.CannotJoin, err)
}

// tally returns the errors of the peers that were not reached, and whether enough others were.
func (r TrialResult) tally() (failures []string, enough bool) {
	for _, err := range r.Failed {
		if err != nil {
			failures = append(failures, err.Error())
		}
	}
	return failures, len(r.Peers)-len(failures) >= r.Needed
}

// unreached returns the keys of the new members that OpReach has not reached.
func (t *Trial) unreached(r TrialResult) (keys []Digest) {
	for i, err := range r.Failed {
		if err != nil && t.isNew(r.Peers[i]) {
			keys = append(keys, Digest(r.Peers[i].PublicKey))
		}
	}
	return keys
}

// guests returns the keys of the members that an operators' change adds.
func (t *Trial) guests() (keys []Digest) {
	if t.Joining || t.Change.Change.Renewal != nil {
		return nil
	}
	for _, r := range t.Change.Change.Next.Replicas {
		if t.isNew(r) {
			keys = append(keys, Digest(r.PublicKey))
		}
	}
	return keys
}
