// Package quota shares a rate of work between the parties that use a port (docs/internals/limits.md).
//
// Each party has a debt, which does not end with its connections. The debts of all parties drain at equal shares of the
// rate, so a party that is alone gets all of it. A party waits only for its own debt, and a waiter reserves nothing.
// Listed and unlisted parties each have the whole rate, so no number of unlisted ones slows a listed one.
package quota

import (
	"container/heap"
	"hash/maphash"
	"sync"
	"time"
)

const (
	// maxAccounts is how many unlisted parties have an account of their own. Further ones are hashed into
	// sharedAccounts by network. The configuration bounds the listed ones.
	maxAccounts    = 256
	sharedAccounts = 64
	// recheck is the longest sleep of a waiter, whose share grows when other parties' debts end.
	recheck = 50 * time.Millisecond
)

// Limiter limits one kind of work. It is safe for concurrent use.
type Limiter struct {
	rate, burst float64
	seed        maphash.Seed

	mu               sync.Mutex
	listed, unlisted ledger
	charged          int64
}

// New returns a limiter of rate units a second. A party does not wait while its debt is at most burst.
func New(rate, burst int) *Limiter {
	return &Limiter{rate: float64(rate), burst: float64(burst), seed: maphash.MakeSeed()}
}

// Wait waits until the party's debt is within the burst, and then charges cost. Waiters of one party proceed in order
// of arrival. If done is closed while it waits, Wait charges nothing and returns false.
func (l *Limiter) Wait(done <-chan struct{}, p Party, cost int) bool {
	l.mu.Lock()
	book, p := l.ledgerOf(p)
	a := book.accounts[p]
	if a == nil || a.waiters == 0 && a.end-book.drained <= l.burst {
		l.charge(book, p, cost)
		l.mu.Unlock()
		return true
	}
	if a.waiters++; a.turn == nil {
		a.turn = make(chan struct{}, 1)
	}
	l.mu.Unlock()
	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		a.waiters--
	}()
	select {
	case a.turn <- struct{}{}:
		defer func() { <-a.turn }()
	case <-done:
		return false
	}
	for {
		sleep := l.try(book, p, cost)
		if sleep == 0 {
			return true
		}
		select {
		case <-time.After(sleep):
		case <-done:
			return false
		}
	}
}

// try charges cost and returns 0 if the account's debt is within the burst; otherwise it returns how long to sleep.
func (l *Limiter) try(book *ledger, p Party, cost int) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	book.drain(l.rate)
	if a := book.accounts[p]; a != nil && a.end-book.drained > l.burst {
		seconds := (a.end - book.drained - l.burst) * float64(len(book.accounts)) / l.rate
		return time.Duration(min(seconds*float64(time.Second), float64(recheck))) + time.Microsecond
	}
	l.charge(book, p, cost)
	return 0
}

// Charge adds the cost of work that has been done to the party's debt.
func (l *Limiter) Charge(p Party, cost int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	book, p := l.ledgerOf(p)
	l.charge(book, p, cost)
}

// Charged returns the sum of all charges.
func (l *Limiter) Charged() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.charged
}

// ledgerOf returns the party's ledger, brought up to date, and the name of its account there.
func (l *Limiter) ledgerOf(p Party) (*ledger, Party) {
	book := &l.unlisted
	if p.listed {
		book = &l.listed
	}
	book.drain(l.rate)
	if p.listed || len(book.accounts) < maxAccounts || book.accounts[p] != nil {
		return book, p
	}
	bits := 24
	if p.origin.Addr().Is6() {
		bits = 48
	}
	network, _ := p.origin.Addr().Prefix(bits)
	return book, Party{key: [32]byte{1, byte(maphash.Comparable(l.seed, network) % sharedAccounts)}}
}

func (l *Limiter) charge(book *ledger, p Party, cost int) {
	if cost <= 0 {
		return
	}
	l.charged += int64(cost)
	if a := book.accounts[p]; a != nil {
		a.end += float64(cost)
		heap.Fix(&book.byEnd, a.index)
		return
	}
	if book.accounts == nil {
		book.accounts = map[Party]*account{}
	}
	a := &account{party: p, end: book.drained + float64(cost)}
	book.accounts[p] = a
	heap.Push(&book.byEnd, a)
}

// ledger has the accounts that are in debt. All drain alike, so one number tracks that.
type ledger struct {
	accounts map[Party]*account
	byEnd    accountHeap
	drained  float64 // from each account, since the ledger was last empty
	updated  time.Time
}

type account struct {
	party   Party
	end     float64 // ledger.drained at which its debt is zero
	index   int     // in ledger.byEnd
	waiters int
	turn    chan struct{} // held by the first waiter; nil until there is one
}

// drain applies the time since the last call, and deletes the accounts without debt.
func (b *ledger) drain(rate float64) {
	now := time.Now()
	credit := rate * now.Sub(b.updated).Seconds()
	b.updated = now
	for len(b.byEnd) > 0 {
		first, count := b.byEnd[0], float64(len(b.byEnd))
		needed := (first.end - b.drained) * count
		if credit < needed {
			b.drained += credit / count
			return
		}
		credit, b.drained = credit-needed, first.end
		delete(b.accounts, heap.Pop(&b.byEnd).(*account).party)
	}
	b.drained = 0
}

// accountHeap implements heap.Interface, with the smallest debt first.
type accountHeap []*account

func (h accountHeap) Len() int           { return len(h) }
func (h accountHeap) Less(i, j int) bool { return h[i].end < h[j].end }

func (h accountHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *accountHeap) Push(v any) {
	v.(*account).index = len(*h)
	*h = append(*h, v.(*account))
}

func (h *accountHeap) Pop() any {
	last := len(*h) - 1
	a := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return a
}
