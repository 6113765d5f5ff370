package schedule

import (
	"math"
	"sync"
	"time"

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

	reconciling clock.Instant // until when the account others yields
	spare       clock.Instant // when the links last left some of the rate unused
	scarce      clock.Instant // until when Scarce is true
}

// NewUplink returns an uplink of the given bits per second for a number of links, or nil if the rate is unlimited.
func NewUplink(bits int64, links int) *Uplink {
	if bits <= 0 {
		return nil
	}
	rate := float64(bits) / 8
	return &Uplink{rate: rate, share: rate / float64(max(1, links)), debts: []float64{others: 0},
		waiting: []bool{others: false}, congested: []clock.Instant{others: 0}}
}

// others is the account of traffic that belongs to no link. While it is in debt, it has the share of one more link.
// The latency bound leaves no such share during withholding, so for yieldTime after each RECON frame the account has
// only yieldingShare of the rate, and what the links do not use.
const (
	others        = 0
	yieldTime     = time.Second
	yieldingShare = 0.04
)

// fullTime is how long the links must need the whole rate until it is scarce. Ordinary bursts are shorter.
const fullTime = 200 * time.Millisecond

// Charge is Scheduler.Charge for traffic that belongs to no link. While that traffic yields, the time may be too early,
// so the caller must ask again with 0 bytes. u may be nil.
func (u *Uplink) Charge(now clock.Instant, bytes int) clock.Instant {
	return u.charge(now, others, bytes)
}

func (u *Uplink) charge(now clock.Instant, account, bytes int) clock.Instant {
	if u == nil {
		return now
	}
	u.spend(now, account, bytes)
	return u.next(now, account, -int(u.burst()))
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

// reconcile records that a link has sent a RECON frame.
func (u *Uplink) reconcile(now clock.Instant) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.pay(now)
	if now >= u.reconciling {
		u.spare = now
	}
	if u.reconciling = now.Add(yieldTime); now.Sub(u.spare) > fullTime {
		u.scarce = u.reconciling
	}
}

// Scarce reports whether the links have recently needed the whole uplink, and have carried RECON meanwhile. They should
// then send nothing redundant. u may be nil.
func (u *Uplink) Scarce(now clock.Instant) bool {
	if u == nil {
		return false
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	return now < u.scarce
}

func (u *Uplink) spend(now clock.Instant, link, bytes int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.pay(now)
	if u.debts[link] += float64(bytes); link == others { // a refund earns no credit
		u.debts[link] = max(0, u.debts[link])
	}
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
	for i, debt := range u.debts {
		if i != others || link == others || now >= u.reconciling {
			bytes += min(max(0, debt), excess)
		}
	}
	return u.paid + clock.Instant(math.Ceil(bytes/u.rate*1e9))
}

// pay divides the bytes that the uplink has carried since the last call among the links in debt.
func (u *Uplink) pay(now clock.Instant) {
	if now <= u.paid { // callers read the clock before they get the lock
		return
	}
	bytes := now.Sub(u.paid).Seconds() * u.rate
	if u.paid = now; now < u.reconciling {
		floor := bytes * yieldingShare
		bytes += divide(u.debts[:others+1], floor) - floor
		if bytes = divide(u.debts[others+1:], bytes); bytes > 0 {
			u.spare = now
		}
	}
	if unused := divide(u.debts, bytes); unused > 0 {
		u.credit(unused)
	}
}

// divide pays equal parts of bytes to all debts, and returns what is left.
func divide(debts []float64, bytes float64) (left float64) {
	for bytes > 0 { // each pass but the last clears a debt
		debtors := 0
		for _, debt := range debts {
			if debt > 0 {
				debtors++
			}
		}
		if debtors == 0 {
			break
		}
		part := bytes / float64(debtors)
		bytes = 0
		for i, debt := range debts {
			if debt > 0 {
				debts[i] = max(0, debt-part)
				bytes += max(0, part-debt)
			}
		}
	}
	return bytes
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
	return s.uplink.charge(now, s.account, bytes)
}
