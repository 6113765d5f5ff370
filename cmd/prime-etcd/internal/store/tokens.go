package store

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/cmd/prime-etcd/internal/codec"
)

// Limits of the table of token uses.
const (
	// MaxTokens is the number of tokens whose last use a table holds.
	MaxTokens = 1 << 16
	// TokensPerRequest is the number of uses that one request may report.
	TokensPerRequest = 1 << 10
	// tokenSkew is how far in the future a use may be. A later one comes from a clock that is or was wrong.
	tokenSkew = time.Minute
	// tokenAge is how long a use is kept at most, whatever expiry time a frontend has given it.
	tokenAge = 30 * 24 * time.Hour
)

// TokenID identifies a token: 8 bytes of a hash of its user, and 16 of a hash of the token. It cannot be used to
// authenticate.
type TokenID [24]byte

// TokenUse is the last use of a token, and the expiry time that follows from it. Both are Unix milliseconds on a
// frontend's wall clock, like the expiry time that is signed in the token.
type TokenUse struct {
	ID            TokenID
	Used, Expires int64
}

// ValidAt reports whether the use keeps its token valid at a time.
func (u TokenUse) ValidAt(now int64) bool {
	return u.Expires >= now && u.Used-tokenSkew.Milliseconds() <= now
}

// Tokens is a bounded table of token uses. The store has one, which all frontends share, and each frontend has one of
// its own. The zero value is empty. It is safe for concurrent use.
type Tokens struct {
	mu     sync.RWMutex
	uses   map[TokenID]TokenUse
	writes int64 // since expired tokens were last removed
}

// Get returns the last use of a token, or the zero value.
func (t *Tokens) Get(id TokenID) TokenUse {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.uses[id]
}

// Put records a use. It removes the entries that are not valid at now in sweeps, each paid for by the calls since the
// last one.
func (t *Tokens) Put(now int64, use TokenUse) { t.put(now, now, use) }

// put is Put for a time that is known only to lie between two others.
func (t *Tokens) put(earliest, latest int64, use TokenUse) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.writes++; t.writes >= int64(len(t.uses)/4) || len(t.uses) >= MaxTokens {
		valid := slices.DeleteFunc(slices.Collect(maps.Values(t.uses)), func(u TokenUse) bool {
			return u.Expires < earliest || u.Used < earliest-tokenAge.Milliseconds() || u.Used > latest+tokenSkew.Milliseconds()
		})
		if len(t.uses) >= MaxTokens {
			valid = fairShare(valid, MaxTokens/4*3)
		}
		t.writes, t.uses = 0, byID(valid) // a new map, because a map does not shrink
	}
	t.uses[use.ID] = use
}

// fairShare keeps at most n uses. It drops the least recently used tokens of the users that have most, so that no user
// can displace the tokens of a user that has fewer.
func fairShare(uses []TokenUse, n int) []TokenUse {
	slices.SortFunc(uses, func(a, b TokenUse) int {
		return cmp.Or(cmp.Compare(b.Used, a.Used), bytes.Compare(a.ID[:], b.ID[:]))
	})
	var ranks [][]TokenUse // each user's most recent token, then each user's second, and so on
	counts := map[[8]byte]int{}
	for _, use := range uses {
		user := [8]byte(use.ID[:])
		if counts[user] == len(ranks) {
			ranks = append(ranks, nil)
		}
		ranks[counts[user]] = append(ranks[counts[user]], use)
		counts[user]++
	}
	return slices.Concat(ranks...)[:min(n, len(uses))]
}

func byID(uses []TokenUse) map[TokenID]TokenUse {
	table := make(map[TokenID]TokenUse, len(uses))
	for _, use := range uses {
		table[use.ID] = use
	}
	return table
}

// All returns the uses, sorted by ID.
func (t *Tokens) All() []TokenUse {
	t.mu.RLock()
	all := slices.Collect(maps.Values(t.uses))
	t.mu.RUnlock()
	slices.SortFunc(all, func(a, b TokenUse) int { return bytes.Compare(a.ID[:], b.ID[:]) })
	return all
}

func (t *Tokens) encode(w *codec.Writer) {
	w.Int(t.writes)
	encodeUses(w, t.All())
}

func (t *Tokens) decode(r *codec.Reader) { t.set(r.Int(), decodeUses(r, MaxTokens)) }

func (t *Tokens) reset() { t.set(0, nil) }

func (t *Tokens) set(writes int64, uses []TokenUse) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.writes, t.uses = writes, byID(uses)
}

func encodeUses(w *codec.Writer, uses []TokenUse) {
	w.Count(len(uses))
	for _, use := range uses {
		w.Bytes(use.ID[:])
		w.Int(use.Used)
		w.Int(use.Expires)
	}
}

func decodeUses(r *codec.Reader, limit int) (uses []TokenUse) {
	count := r.Count()
	if count > limit {
		r.Fail()
		return nil
	}
	for range count {
		id := r.Bytes()
		if len(id) != len(TokenID{}) {
			r.Fail()
			return nil
		}
		uses = append(uses, TokenUse{TokenID(id), r.Int(), r.Int()})
	}
	return uses
}

// ExtendTokens is the request that reports up to TokensPerRequest uses. now is the frontend's wall clock, in Unix
// milliseconds. It needs store version 1.
func ExtendTokens(now int64, uses []TokenUse) Request {
	w := codec.Writer{tokensKind}
	w.Int(now)
	encodeUses(&w, uses)
	return Request(w)
}

// Tokens returns the uses that frontends have reported. Only the state machine may change them.
func (s *Store) Tokens() *Tokens { return &s.tokens }

// extendTokens executes ExtendTokens. Ordered time can be far ahead of all clocks, and the frontend's clock can be
// behind the others, so an entry is removed only if it is invalid at every time between the two.
func (s *Store) extendTokens(_ call, r *codec.Reader) Outcome {
	now, uses := r.Int(), decodeUses(r, TokensPerRequest)
	if r.End() != nil {
		return Outcome{Err: errNoRequest}
	}
	for _, use := range uses {
		s.tokens.put(min(now, s.Time()), max(now, s.Time()), use)
	}
	return Outcome{}
}
