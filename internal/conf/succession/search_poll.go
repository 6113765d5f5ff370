package succession

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/addressbook"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/group"
)

const (
	// reportTime is how long an answer counts. Answers must not accumulate, because an attacker may control different
	// replicas at different times.
	reportTime = 15 * time.Second
	// fallbackDelay is how long the replicas beyond a quorum get before documents are fetched.
	fallbackDelay = 250 * time.Millisecond
	// Replicas change epochs at different moments, so each is asked again while the search waits for another.
	firstRepeat, lastRepeat = 500 * time.Millisecond, 4 * time.Second
	// maxTraces is how often one search reads the documents of a peer.
	maxTraces = 3
)

var errPending = errors.New("waits for operators to complete a forced reconfiguration")

// claim is what a peer says has begun: a statement, or the digest of a document. Zero means no later epoch.
type claim struct {
	statement Statement
	document  [32]byte
}

// withoutOrigin omits how the epoch began, which a replica that has joined in it may not know.
func (c claim) withoutOrigin() claim {
	c.statement.Kind, c.statement.Rollback, c.statement.Before = Unknown, 0, ""
	return c
}

// report is one answer of a peer.
type report struct {
	claim    claim
	document *reconfig.Document // of the claim
	key      ed25519.PublicKey  // nil if there is no answer
	at       time.Time
}

// source is a member that the search asks.
type source struct {
	config.Replica
	known   bool   // the address is from the anchor
	address string // of the newest answer
	stage   sourceStage
	traces  int
	roster  Roster // trusted: the anchor, or the end of the chain that this peer has shown
	newest  report
	first   report // its first document after the anchor, for agreement among replicas in different epochs
	err     error
}

type sourceStage int

const (
	stageAsking sourceStage = iota
	stageAnswered
	stageTracing
	stageTraced
)

// poll is one call of Search.Next. Only the goroutine of run uses the sources; the others send it updates.
type poll struct {
	Search
	roster  Roster // of the anchor
	after   uint32
	updates chan func()
	running sync.WaitGroup

	sources   []*source
	witnessed *reconfig.Document
}

func newPoll(s Search) *poll {
	return &poll{Search: s, roster: MembersOf(&s.Anchor), after: reconfig.LastOriginal(&s.Anchor),
		updates: make(chan func())}
}

func (p *poll) run(ctx context.Context) (*Found, error) {
	for _, r := range p.Anchor.Replicas {
		p.add(ctx, r, true)
	}
	var delay <-chan time.Time
	for fallback := false; ctx.Err() == nil; {
		select {
		case update := <-p.updates:
			update()
		case <-delay:
			fallback = true
		case <-ctx.Done():
		}
		if found, err := p.decide(ctx); found != nil || err != nil {
			return found, err
		}
		asking := p.inStage(stageAsking)
		if delay == nil && len(p.sources)-asking > p.Anchor.F {
			delay = time.After(fallbackDelay)
		}
		if asking == 0 || fallback && len(p.sources)-asking >= p.quorum() {
			p.startTraces(ctx)
		}
		if asking+p.inStage(stageTracing) == 0 {
			break
		}
	}
	if unchanged, _ := p.support(claim{}, p.roster); unchanged > p.Anchor.F {
		return nil, ErrCurrent
	}
	return nil, p.unconfirmed()
}

func (p *poll) inStage(stage sourceStage) (count int) {
	for _, s := range p.sources {
		if s.stage == stage {
			count++
		}
	}
	return count
}

func (p *poll) send(ctx context.Context, update func()) {
	select {
	case p.updates <- update:
	case <-ctx.Done():
	}
}

// add starts to ask an address, unless it is being asked.
func (p *poll) add(ctx context.Context, r config.Replica, known bool) {
	same := func(s *source) bool { return s.ClientAddress == r.ClientAddress }
	if len(p.sources) >= 2*group.MaxReplicas || slices.ContainsFunc(p.sources, same) {
		return
	}
	s := &source{Replica: r, known: known, roster: p.roster}
	p.sources = append(p.sources, s)
	p.running.Go(func() {
		trusted := p.roster
		for pause := firstRepeat; ; pause = min(2*pause, lastRepeat) {
			began := time.Now()
			got, err := p.askMember(ctx, r, trusted)
			trusted = got.roster
			p.send(ctx, func() {
				s.newest, s.roster, s.address, s.err = got.report, got.roster, got.address, err
				if s.stage != stageTracing && s.traces < maxTraces {
					s.stage = stageAnswered
				}
			})
			if !sleep(ctx, max(pause, min(2*time.Since(began), reportTime/2))) {
				return
			}
		}
	})
}

// response is the result of ask at an address.
type response struct {
	report  report
	roster  Roster
	address string
}

// askMember returns one response for a member, so that a member with two addresses counts once. It prefers a key that
// can be the member's, because another process may have taken over one of the addresses.
func (p *poll) askMember(ctx context.Context, r config.Replica, trusted Roster) (response, error) {
	var doubtful atomic.Pointer[response]
	got, _, err := addressbook.First(ctx, p.Book, r.PublicKey, r.ClientAddress,
		func(ctx context.Context, address string) (response, error) {
			answer, roster, err := p.ask(ctx, address, trusted)
			got := response{answer, roster, address}
			if err != nil || r.PublicKey.Equal(answer.key) || p.roster.ID(answer.key) == 0 && roster.ID(answer.key) != 0 {
				return got, err
			}
			doubtful.CompareAndSwap(nil, &got)
			return got, ErrUnconfirmed
		}, func(response) {})
	if other := doubtful.Load(); err != nil && other != nil {
		return *other, nil
	}
	return got, err
}

// ask returns a peer's answer. If its key is new, it also advances the trusted roster by the peer's chain.
func (p *poll) ask(ctx context.Context, address string, trusted Roster) (report, Roster, error) {
	c, err := p.dial(ctx, address)
	if err != nil {
		return report{}, trusted, err
	}
	defer c.Close()
	limited, cancel := p.forAnswer(ctx)
	defer cancel()
	statement, err := c.Current(limited, p.after)
	answer := report{key: c.Key()}
	switch {
	case err != nil:
		return report{}, trusted, err
	case statement != nil && statement.Pending && !p.Pending:
		return report{}, trusted, errPending
	case statement != nil:
		answer.claim.statement = *statement
		answer.claim.statement.Pending = false
		if p.roster.ID(c.Key()) == 0 && statement.Epoch > trusted.Epoch {
			if chain, _ := c.Rosters(ctx, trusted, statement.Epoch); len(chain) > 0 { // another peer's chain may do
				trusted = chain[len(chain)-1].Roster
			}
		}
	}
	answer.at = time.Now()
	return answer, trusted, nil
}

// support counts the members of a trusted roster that make a claim: those at the anchor's addresses, and all. An
// address counts once, and so does a key.
func (p *poll) support(c claim, trusted Roster) (known, all int) {
	counted := map[int]bool{}
	for _, s := range p.sources { // the known ones are first
		for _, r := range []*report{&s.newest, &s.first} {
			id := trusted.ID(r.key)
			if id == 0 || counted[id] || r.claim != c && r.claim.withoutOrigin() != c || time.Since(r.at) > reportTime {
				continue
			}
			if counted[id] = true; s.known {
				known++
			}
			break
		}
	}
	return known, len(counted)
}

// decide returns the result of the search, or two nils if there is none yet.
func (p *poll) decide(ctx context.Context) (*Found, error) {
	if p.witnessed != nil {
		return foundBy(p.witnessed), nil
	}
	rosters := []Roster{p.roster}
	for _, s := range p.sources {
		if !slices.ContainsFunc(rosters, s.roster.Equal) {
			rosters = append(rosters, s.roster)
		}
	}
	for _, r := range p.candidates() {
		for _, trusted := range rosters {
			known, all := p.support(r.claim, trusted)
			if known <= p.Anchor.F || r.epoch() < trusted.Epoch {
				continue
			}
			found, err := p.read(&r)
			if err == nil && trusted.Epoch > p.Anchor.Epoch && found.contradicts(trusted) {
				continue
			}
			if all > trusted.F {
				return found, err
			}
			if err == nil { // f has grown, and the anchor may have too few addresses
				for _, member := range found.Cluster.Replicas {
					p.add(ctx, member, false)
				}
			}
		}
	}
	// Fewer do not end the search, because a Byzantine replica and a lagging one could always answer first.
	if unchanged, _ := p.support(claim{}, p.roster); unchanged >= p.quorum() {
		return nil, ErrCurrent
	}
	return nil, nil
}

// candidates returns the distinct claims of a later epoch, the most informative first.
func (p *poll) candidates() (distinct []report) {
	var whole, reduced, first []report
	for _, s := range p.sources {
		whole, first = append(whole, s.newest), append(first, s.first)
		reduced = append(reduced, report{claim: s.newest.claim.withoutOrigin()})
	}
	for _, r := range slices.Concat(whole, reduced, first) {
		if r.epoch() > p.after && !slices.ContainsFunc(distinct, func(other report) bool { return other.claim == r.claim }) {
			distinct = append(distinct, r)
		}
	}
	return distinct
}

func (r *report) epoch() uint32 {
	if r.document != nil {
		return r.document.Change.Epoch
	}
	return r.claim.statement.Epoch
}

// read returns the epoch of a report on which enough replicas agree.
func (p *poll) read(r *report) (found *Found, err error) {
	if r.document != nil {
		found = foundBy(r.document)
	} else if found, err = r.claim.statement.parse(&p.Anchor); err != nil {
		return nil, err
	}
	if id := found.Cluster.ID; id != p.Anchor.ID {
		return nil, fmt.Errorf("%w: the replicas belong to cluster %x, not %x; use the %s of that cluster",
			ErrUnconfirmed, id[:8], p.Anchor.ID[:8], config.ClusterFile)
	}
	if reconfig.LastOriginal(&found.Cluster) <= p.after { // operators have copied the name of a translation
		return nil, ErrCurrent
	}
	return found, nil
}

// startTraces requests documents from each of the anchor's addresses that has reported a later epoch.
func (p *poll) startTraces(ctx context.Context) {
	reached := 0
	for _, s := range p.sources {
		if s.stage != stageAsking && (s.err == nil || errors.Is(s.err, errPending)) {
			reached++
		}
	}
	if p.Operators == nil && reached <= p.Anchor.F { // too few for witnesses; more connections would add to an overload
		return
	}
	for _, s := range p.sources {
		if !s.known || s.stage != stageAnswered || s.newest.epoch() <= p.after {
			continue
		}
		s.stage, s.traces = stageTracing, s.traces+1
		address := s.address
		p.running.Go(func() {
			d := p.trace(ctx, address, func(first report) { p.send(ctx, func() { s.first = first }) })
			p.send(ctx, func() { s.stage, p.witnessed = stageTraced, d })
		})
	}
}

func (p *poll) unconfirmed() error {
	var answers []string
	for _, s := range p.sources {
		text := fmt.Sprint("reports epoch ", s.newest.epoch())
		switch {
		case !s.known:
			continue
		case s.err != nil:
			text = s.err.Error()
		case s.stage == stageAsking:
			text = "no response"
		case p.roster.ID(s.newest.key) == 0 && s.roster.ID(s.newest.key) == 0:
			text = "has an unknown key"
		case s.newest.epoch() == 0:
			text = "reports no later epoch"
		}
		answers = append(answers, fmt.Sprintf("r%d: %s", s.ID, text))
	}
	return fmt.Errorf("%w: fewer than %d replicas of epoch %d confirm it (%s); check that they are reachable, and if "+
		"they were replaced, restart with the current %s from an operator", ErrUnconfirmed, p.Anchor.F+1,
		p.Anchor.Epoch, strings.Join(answers, "; "), config.ClusterFile)
}
