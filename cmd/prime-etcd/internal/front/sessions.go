package front

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/cmd/prime-etcd/internal/token"
	"github.com/primebft/prime/internal/sys/chans"
)

// sessions extends tokens when they are used (docs/spec/etcd.md). This frontend knows the
// exact time of each use. It reports a use to the others once that gains a tenth of the token's lifetime.
type sessions struct {
	ttl    time.Duration
	shared func() *store.Tokens
	local  store.Tokens
	due    chan struct{} // has a value when pending has grown

	mu      sync.Mutex
	pending map[store.TokenID]struct{} // to be reported; at most store.MaxTokens
}

func newSessions(ttl time.Duration, shared func() *store.Tokens) *sessions {
	return &sessions{ttl: ttl, shared: shared, due: make(chan struct{}, 1), pending: map[store.TokenID]struct{}{}}
}

// expiryOf is the expiry time that a recorded use gives a token, in Unix milliseconds; 0 if it has passed.
func expiryOf(use store.TokenUse, now int64) int64 {
	if !use.ValidAt(now) {
		return 0
	}
	return use.Expires
}

// use extends a token unless it has expired, and returns the expiry time that it had before.
func (t *sessions) use(c token.Claims, at time.Time) (expires time.Time) {
	id, now := store.TokenID(c.ID()), at.UnixMilli()
	everywhere := max(c.Expires.UnixMilli(), expiryOf(t.shared().Get(id), now))
	here := max(everywhere, expiryOf(t.local.Get(id), now))
	use := store.TokenUse{ID: id, Used: now, Expires: now + t.ttl.Milliseconds()}
	if now <= here && use.Expires > here {
		t.local.Put(now, use)
	}
	if now <= here && use.Expires-everywhere >= t.ttl.Milliseconds()/10 {
		t.schedule(use)
	}
	return time.UnixMilli(here)
}

// schedule has uses reported.
func (t *sessions) schedule(uses ...store.TokenUse) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, use := range uses {
		if len(t.pending) < store.MaxTokens {
			t.pending[use.ID] = struct{}{}
		}
	}
	chans.Wake(t.due)
}

// take returns the latest use of each scheduled token, if it is valid and later than the one in the store.
func (t *sessions) take(now int64) (uses []store.TokenUse) {
	t.mu.Lock()
	pending := t.pending
	t.pending = map[store.TokenID]struct{}{}
	t.mu.Unlock()
	for id := range pending {
		if use := t.local.Get(id); expiryOf(use, now) > expiryOf(t.shared().Get(id), now) {
			uses = append(uses, use)
		}
	}
	return uses
}

// useToken extends a token, and reports whether the call may use it. A call that may outlive its token is judged as of
// its beginning, but does not revive a token that has expired since.
func (s *Server) useToken(ctx context.Context, c token.Claims) bool {
	accepted, lasts := ctx.Value(acceptedKey{}).(*atomic.Bool)
	if lasts && accepted.Load() && ctx.Value(recheckKey{}) != nil {
		return true
	}
	at := time.Now()
	expires := s.upkeep.sessions.use(c, at)
	if began, ok := ctx.Value(beganKey{}).(time.Time); ok {
		at = began
	}
	valid := !at.After(expires)
	if lasts { // the tables drop expired tokens
		if valid {
			accepted.Store(true)
		}
		return accepted.Load()
	}
	return valid
}

// reportTokens orders the scheduled uses. Those that fail are scheduled again.
func (s *Server) reportTokens(ctx context.Context) {
	if !s.shares() {
		return
	}
	t := s.upkeep.sessions
	for uses := range slices.Chunk(t.take(time.Now().UnixMilli()), store.TokensPerRequest) {
		if s.share(ctx, store.ExtendTokens(time.Now().UnixMilli(), uses)) != nil {
			t.schedule(uses...)
		}
	}
}

// shareTokens reports uses until the frontend is closed. It orders nothing while no token is used.
func (s *Server) shareTokens() {
	t := s.upkeep.sessions
	for {
		select {
		case <-t.due:
			s.reportTokens(s.life)
			if chans.Sleep(s.life, min(time.Second, t.ttl/20)) == nil { // uses accumulate for the next request
				continue
			}
		case <-s.life.Done():
		}
		t.schedule(t.local.All()...)
		s.beforeExit(s.reportTokens)
		return
	}
}
