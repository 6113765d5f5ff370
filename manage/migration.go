package manage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/errkind"
	"github.com/primebft/prime/internal/sys/figures"
)

const (
	longPause        = time.Second      // a longer pause of updates needs a confirmation of its own
	progressInterval = 10 * time.Second // between two lines about one replica's trial
	// trialOutage is how long a replica may be unreachable during its trial, as in an epoch change.
	trialOutage = 15 * time.Second
)

// trialAnswer is the result of one replica's trial.
type trialAnswer struct {
	ID int
	app.TrialResult
}

func hasSchema(m survey.Member) bool { return m.Err == nil && m.State.Schema != nil }

func withSchema(members []survey.Member) []survey.Member {
	return slices.DeleteFunc(slices.Clone(members), func(m survey.Member) bool { return !hasSchema(m) })
}

// needsTrial reports whether the change may migrate or convert a database.
func (p *plan) needsTrial() bool {
	return p.next.ApplicationVersion > p.running.ApplicationVersion || p.next.Rules > p.running.Rules
}

// tryMigration has the voters try the change on their data, and has a long pause confirmed. The vote repeats the trial
// unless its result is recent, so a replica that gives no result here is not exempt.
func (p *plan) tryMigration(voters []survey.Member) error {
	p.migrates = p.next.ApplicationVersion > p.running.ApplicationVersion
	voters = withSchema(change.Staying(voters, p.next))
	if len(voters) == 0 || !p.needsTrial() {
		return nil
	}
	migration := operator.Migration{Change: p.document}
	if p.document == nil {
		migration.Request = &reconfig.TrialRequest{Version: p.next.ApplicationVersion, Rules: p.next.Rules,
			Until: p.running.Now().Add(p.patience() + time.Minute).UnixNano()}
		if err := migration.Request.Sign(p.running.ID, p.signers[0]); err != nil {
			return err
		}
	}
	p.say("trying the migration on each replica's data, while updates continue")
	results, err := p.collectTrials(voters, migration)
	if err != nil || len(results) == 0 {
		return err
	}
	if err := checkSamePrograms(results); err != nil {
		return err
	}
	return p.confirmPause(results)
}

// checkSamePrograms refuses a change after which the replicas' states would differ.
func checkSamePrograms(results []trialAnswer) error {
	byDigest := map[string][]int{}
	for _, a := range results {
		byDigest[string(a.Digest)] = append(byDigest[string(a.Digest)], a.ID)
	}
	if len(byDigest) == 1 {
		return nil
	}
	var groups []string
	for _, ids := range slices.SortedFunc(maps.Values(byDigest), slices.Compare) {
		groups = append(groups, strings.Join(figures.Replicas(ids), ", "))
	}
	return change.Rejection{Cause: fmt.Sprintf("the replicas have different migrations or settings for this change (%s), "+
		"so their states would diverge", strings.Join(groups, " versus ")),
		Remedy: "deploy the same build on all replicas, and repeat the command"}
}

// confirmPause shows how long updates will pause, and has a long or indefinite pause confirmed.
func (p *plan) confirmPause(results []trialAnswer) error {
	slowest := slices.MaxFunc(results, func(a, b trialAnswer) int { return cmp.Compare(a.Pause, b.Pause) })
	p.pause, p.stopping = slowest.Pause, nil
	for _, a := range results {
		if a.Stops {
			p.stopping = append(p.stopping, a.ID)
		}
	}
	text := fmt.Sprintf("the migration will pause updates for about %s, as measured on r%d", roundPause(p.pause),
		slowest.ID)
	question := fmt.Sprintf("pause updates for about %s?", roundPause(p.pause))
	if len(p.stopping) > 0 {
		who := strings.Join(figures.Replicas(p.stopping), ", ")
		text = fmt.Sprintf("%s will stop, because application version %d needs another build; updates will pause until "+
			"a quorum runs that build, and the migration then takes about %s", who, p.next.ApplicationVersion,
			roundPause(p.pause))
		question = fmt.Sprintf("stop %s until you start the other build?", who)
	}
	p.say("%s", text)
	if p.pause <= longPause && len(p.stopping) == 0 {
		return nil
	}
	plan := p.public()
	plan.Text += "\n" + text
	return p.ask(question, plan)
}

func roundPause(d time.Duration) time.Duration {
	if d > longPause {
		return d.Round(100 * time.Millisecond)
	}
	return max(d.Round(time.Millisecond), time.Millisecond)
}

// collectTrials returns the successful trials, in the order of their replicas.
func (p *plan) collectTrials(voters []survey.Member, m operator.Migration) ([]trialAnswer, error) {
	ctx, cancel := context.WithCancel(p.ctx)
	defer cancel()
	tried := make([]*app.TrialResult, len(p.running.Members)) // by ID
	errs := askEach(voters, func(voter survey.Member) (err error) {
		tried[voter.ID-1], err = p.awaitTrial(ctx, voter, m)
		if err != nil {
			time.AfterFunc(refusalGrace, cancel)
		}
		return err
	})
	var results []trialAnswer
	refusals := change.Refusals{}
	for i, voter := range voters {
		if result := tried[voter.ID-1]; errs[i] != nil {
			refusals[voter.ID] = errs[i]
		} else if result != nil {
			results = append(results, trialAnswer{voter.ID, *result})
		}
	}
	if len(refusals) > 0 { // --absent is no remedy, because the migration would still run on those replicas
		return nil, change.Rejection{Cause: refusals.Text("%s: %s"), Remedy: change.Repeat}
	}
	return results, p.ctx.Err()
}

// awaitTrial asks one replica until its trial has ended, and reports the progress. Both results are nil if the trial
// gives no result, which leaves the judgement of the replica to its vote.
func (p *plan) awaitTrial(ctx context.Context, m survey.Member, trial operator.Migration) (*app.TrialResult, error) {
	begun := time.Now()
	for answered, shown := begun, begun.Add(longPause-progressInterval); ; {
		result, reached, err := askReplica(ctx, m.Replica, (*operator.Conn).TryMigration, trial)
		switch {
		case !reached && time.Since(answered) > trialOutage, errors.Is(err, operator.ErrOlder), ctx.Err() != nil:
			return nil, nil
		case !reached:
		case !errors.Is(err, operator.ErrLater):
			return &result, err
		case time.Since(begun) > p.patience():
			return nil, fmt.Errorf("the trial of the migration has no result after %s; raise --timeout", p.patience())
		default:
			answered = time.Now()
			if time.Since(shown) > progressInterval {
				shown = answered
				p.say("r%d: %v", m.ID, err)
			}
		}
		_ = chans.Sleep(ctx, statePoll) // the next request fails if ctx has ended
	}
}

// setsVersion reports whether a change names the application version, even if that is in effect.
func (c *Change) setsVersion() bool {
	return slices.ContainsFunc(c.Settings, func(s string) bool {
		key, _, _ := strings.Cut(s, "=")
		return strings.TrimSpace(key) == "application_version"
	})
}

// awaitMigration completes the result of a change that is in effect. If that has set the application version, it waits
// until f+1 replicas agree on the outcome of the migration.
func (p *plan) awaitMigration(r *Result) (*Result, error) {
	version := p.next.ApplicationVersion
	if !p.migrates || p.dryRun || version == 0 || len(withSchema(p.running.Members)) <= p.running.F {
		return r, nil
	}
	if p.pause > longPause {
		p.say("waiting for the migration")
	}
	bySuccess := map[bool]map[int]bool{false: {}, true: {}}
	said, err := await(p.ctx, p.next.Replicas, 1, p.timeout(epochTimeout)+2*p.pause, func(m survey.Member) bool {
		if !hasSchema(m) || m.State.Schema.Version < version {
			return false
		}
		same := bySuccess[m.State.Schema.Applied >= version]
		same[m.ID] = true
		return len(same) > p.next.F
	})
	switch {
	case err != nil:
		r.Outcome = OutcomePending
		return r, errkind.Mark(fmt.Errorf("the change is in effect, but the outcome of its migration is not known: %w; "+
			"check the schema with prime status", err), ErrPending)
	case said[0].State.Schema.Applied < version:
		r.Outcome, r.Summary = OutcomeMigrationFailed, r.Summary+", but the migration has failed"
		return r, fmt.Errorf("%w and changed nothing, so application version %d runs on the previous schema; see a "+
			"replica's log, correct the data with updates, and raise the application version again", ErrMigration, version)
	}
	return r, nil
}
