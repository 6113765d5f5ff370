package schedule

import (
	"math"
	"sync"

	"github.com/primebft/prime/internal/proto/clock"
)

// Uplink is a send rate that the links to all peers share. Bytes that a link has sent are its debt, and the rate pays
// off all debts in equal parts. Each link is therefore guaranteed an equal share, and busy links divide the shares of
// idle ones. It is safe for concurrent use by schedulers that have the same clock.
type Uplink struct {
	rate  float64 // bytes per second
	share float64 // of the rate, for each link

	mu      sync.Mutex
	paid    clock.Instant // the time of debts
	debts   []float64     // bytes, by link; negative for a credit
	waiting []bool        // by link: its last packet was told to wait

	congested []clock.Instant // by link: until when its last report of congestion counts
	recovered clock.Instant   // when the limit of RequestRate ends
}

// NewUplink returns an uplink of the given bits per second for a number of links, or nil if the rate is unlimited.
func NewUplink(bits int64, links int) *Uplink {
	if bits <= 0 {
		return nil
	}
	rate := float64(bits) / 8
	return &Uplink{rate: rate, share: rate / float64(max(1, links))}
}

// burst returns the debt up to which a link may send.
func (u *Uplink) burst() float64 { return u.share * longBurstSeconds }

// join adds a link and returns its index.
func (u *Uplink) join() int {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.debts, u.waiting, u.congested = append(u.debts, 0), append(u.waiting, false), append(u.congested, 0)
	return len(u.debts) - 1
}

func (u *Uplink) spend(now clock.Instant, link, bytes int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.pay(now)
	u.debts[link] += float64(bytes)
}

// next returns when a link's debt will be at most the burst plus overdraft. Other links can postpone that by sending,
// but cannot advance it, so links need not wake each other.
func (u *Uplink) next(now clock.Instant, link, overdraft int) clock.Instant {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.pay(now)
	excess := u.debts[link] - u.burst() - float64(overdraft)
	if overdraft == 0 {
		u.waiting[link] = excess >= 1
	}
	if excess < 1 {
		return now
	}
	var bytes float64
	for _, debt := range u.debts {
		bytes += min(max(0, debt), excess)
	}
	return u.paid + clock.Instant(math.Ceil(bytes/u.rate*1e9))
}

// pay divides the bytes that the uplink has carried since the last call among the links in debt.
func (u *Uplink) pay(now clock.Instant) {
	if now <= u.paid { // callers read the clock before they get the lock
		return
	}
	bytes := now.Sub(u.paid).Seconds() * u.rate
	u.paid = now
	for bytes > 0 { // each pass but the last clears a debt
		debtors := 0
		for _, debt := range u.debts {
			if debt > 0 {
				debtors++
			}
		}
		if debtors == 0 {
			u.credit(bytes)
			return
		}
		part := bytes / float64(debtors)
		bytes = 0
		for i, debt := range u.debts {
			if debt > 0 {
				u.debts[i] = max(0, debt-part)
				bytes += max(0, part-debt)
			}
		}
	}
}

// credit gives each waiting link its share of bytes that no link has used, up to a second burst. A link waits without
// debt if its writer is late, so bursts grow only while the CPUs are busy.
func (u *Uplink) credit(bytes float64) {
	for i, waiting := range u.waiting {
		if waiting {
			u.debts[i] = max(-u.burst(), u.debts[i]-bytes*u.share/u.rate)
		}
	}
}

// Charge adds bytes that bypassed the scheduler to its link's debt, and returns when all of that will be paid. Queued
// frames may leave a burst earlier, so the bypass cannot starve them. Any goroutine may call it.
func (s *Scheduler) Charge(now clock.Instant, bytes int) clock.Instant {
	if s.uplink == nil {
		return now
	}
	s.uplink.spend(now, s.account, bytes)
	return s.uplink.next(now, s.account, -int(s.uplink.burst()))
}
