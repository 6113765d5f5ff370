package manage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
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
	survey.Member
	pause time.Duration
	err   error
}

// errNoTrial leaves the judgement of a replica to its vote.
var errNoTrial = errors.New("its trial gave no result")

func hasSchema(m survey.Member) bool { return m.Err == nil && m.State.Schema != nil }

// tryMigration has the voters try the change on their data, and has a long pause confirmed. The vote repeats the trial
// unless its result is recent, so a replica that gives no result here is not exempt.
func (p *plan) tryMigration(voters []survey.Member) error {
	p.migrates = p.next.ApplicationVersion > p.running.ApplicationVersion
	voters = slices.DeleteFunc(slices.Clone(voters), func(m survey.Member) bool {
		return !hasSchema(m) || !goesOn(m.Replica, p.next)
	})
	if len(voters) == 0 || !p.migrates && p.next.Rules <= p.running.Rules {
		return nil
	}
	limit := max(postponeTimeout, p.options.Timeout)
	migration := operator.Migration{Change: p.document}
	if p.document == nil {
		migration.Request = &reconfig.TrialRequest{Version: p.next.ApplicationVersion, Rules: p.next.Rules,
			Until: p.running.Now().Add(limit + time.Minute).UnixNano()}
		if err := migration.Request.Sign(p.running.ID, p.signers[0]); err != nil {
			return err
		}
	}
	p.say("trying the migration on each replica's data, while updates continue")
	slowest, err := p.collectTrials(voters, migration, limit)
	if err != nil || slowest == nil {
		return err
	}
	p.pause = slowest.pause
	text := fmt.Sprintf("the migration will pause updates for about %s, as measured on r%d", roundPause(p.pause),
		slowest.ID)
	p.say("%s", text)
	if p.pause <= longPause {
		return nil
	}
	plan := p.public()
	plan.Text += "\n" + text
	return p.ask(fmt.Sprintf("pause updates for about %s?", roundPause(p.pause)), plan)
}

func roundPause(d time.Duration) time.Duration {
	if d > longPause {
		return d.Round(100 * time.Millisecond)
	}
	return max(d.Round(time.Millisecond), time.Millisecond)
}

// collectTrials returns the slowest trial, or nil if none gave a result.
func (p *plan) collectTrials(voters []survey.Member, m operator.Migration, limit time.Duration) (*trialAnswer, error) {
	ctx, cancel := context.WithCancel(p.ctx)
	defer cancel()
	answers := make(chan trialAnswer, len(voters))
	for _, voter := range voters {
		go func() { answers <- p.awaitTrial(ctx, voter, m, limit) }()
	}
	var slowest *trialAnswer
	refusals := map[string][]int{}
	for range voters {
		switch a := <-answers; {
		case a.err == errNoTrial:
		case a.err != nil:
			refusals[a.err.Error()] = append(refusals[a.err.Error()], a.ID)
			time.AfterFunc(refusalGrace, cancel)
		case slowest == nil || a.pause > slowest.pause:
			slowest = &a
		}
	}
	if len(refusals) > 0 {
		return nil, refusal(refusals)
	}
	return slowest, p.ctx.Err()
}

// refusal is the error for failed trials, by their reason. Unlike a refused vote, it does not advise --absent: the
// migration would still run on those replicas.
func refusal(by map[string][]int) error {
	var all []string
	for why, who := range by {
		slices.Sort(who)
		all = append(all, strings.Join(figures.Replicas(who), ", ")+": "+why)
	}
	slices.Sort(all)
	return unavailable("%s; nothing has changed: repeat the command when that is fixed", strings.Join(all, "; "))
}

// awaitTrial asks one replica until its trial has ended, and reports the progress.
func (p *plan) awaitTrial(ctx context.Context, m survey.Member, migration operator.Migration,
	limit time.Duration) trialAnswer {
	begun := time.Now()
	for answered, shown := begun, begun.Add(longPause-progressInterval); ; {
		reached := false
		pause, err := survey.Ask(ctx, m.Replica, voteTimeout,
			func(o *operator.Conn, ctx context.Context) (time.Duration, error) {
				pause, err := o.TryMigration(ctx, migration)
				reached = !o.Broken()
				return pause, err
			})
		switch {
		case !reached && time.Since(answered) > trialOutage, errors.Is(err, operator.ErrOlder), ctx.Err() != nil:
			return trialAnswer{m, 0, errNoTrial}
		case !reached:
		case !errors.Is(err, operator.ErrLater):
			return trialAnswer{m, pause, err}
		case time.Since(begun) > limit:
			return trialAnswer{m, 0, fmt.Errorf("the trial of the migration has no result after %s; raise --timeout", limit)}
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
func (p *plan) awaitMigration(r *Result, err error) (*Result, error) {
	reporters := slices.DeleteFunc(slices.Clone(p.running.Members), func(m survey.Member) bool { return !hasSchema(m) })
	version := p.next.ApplicationVersion
	if err != nil || !p.migrates || p.dryRun || version == 0 || len(reporters) <= p.running.F {
		return r, err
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
