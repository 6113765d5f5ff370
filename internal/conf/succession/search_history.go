package succession

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

const (
	// An epoch counts as unknown after historyAttempts, because new replicas need a moment to copy the rosters. A
	// replica that has not answered may know it, but may also be Byzantine, so it gets only historyPatience.
	historyAttempts = 3
	historyPatience = 30 * time.Second
	historyPause    = 2 * time.Second
	// historyPage is how many epochs are requested on one connection.
	historyPage = 4 * Window
)

// Past describes an earlier epoch. It is zero if too few replicas remember the epoch.
type Past struct {
	Config             [32]byte
	ApplicationVersion int
	Kind               Kind // Unknown also for a cluster's first epoch
	Rollback           uint64
}

func pastOf(r Roster) Past { return Past{r.Config, r.ApplicationVersion, r.Kind, r.Rollback} }

// Kept returns the last ordinal of the preceding epochs that certainly remained in effect when this one began.
func (p Past) Kept() uint64 {
	switch p.Kind {
	case Ordinary, Rotation:
		return math.MaxUint64
	case Forced:
		return p.Rollback
	}
	return 0
}

// History returns the epochs from first to last, each as more than f members of the anchor describe it. The anchor must
// be current. A chain of rosters cannot replace this, because it may skip a rollback. Failed connections never make an
// epoch unknown: the error wraps ErrUnconfirmed unless a quorum has answered.
func (s Search) History(ctx context.Context, first, last uint32) (all []Past, err error) {
	for from := uint64(first); from <= uint64(last); from += historyPage {
		page := make([]Past, min(historyPage, uint64(last)-from+1))
		for attempt, began := 1, time.Now(); ; attempt++ {
			missing, answered := s.fillHistory(ctx, uint32(from), page)
			if missing > 0 && (answered < s.quorum() || ctx.Err() != nil) {
				return nil, fmt.Errorf("%w: %d replicas report on epochs %d to %d, %d are needed; check that the replicas "+
					"are reachable", ErrUnconfirmed, answered, first, last, s.quorum())
			}
			final := answered == len(s.Anchor.Replicas) || time.Since(began) >= historyPatience
			if missing == 0 || attempt >= historyAttempts && final {
				break
			}
			sleep(ctx, historyPause)
		}
		all = append(all, page...)
	}
	return all, nil
}

// fillHistory asks all members once, and fills in the epochs on which enough agree.
func (s Search) fillHistory(ctx context.Context, from uint32, page []Past) (missing, answered int) {
	ctx, cancel := context.WithTimeout(ctx, searchTime)
	defer cancel()
	var (
		mu     sync.Mutex
		asking sync.WaitGroup
		said   = map[int][]Past{}
	)
	trusted, missing := MembersOf(&s.Anchor), len(page)
	for _, r := range s.Anchor.Replicas {
		asking.Go(func() {
			own, err := s.historyOf(ctx, r, from, len(page))
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			said[r.ID], missing = own, 0
			for i := range page {
				page[i], _ = Agreed(trusted, func(id int) (p Past, ok bool) {
					if said[id] != nil {
						p = said[id][i]
					}
					return p, p.Kind != Unknown || from+uint32(i) == 1 && p != Past{}
				})
				if page[i] == (Past{}) {
					missing++
				}
			}
			if missing == 0 {
				cancel()
			}
		})
	}
	asking.Wait()
	return missing, len(said)
}

// historyOf returns what one replica remembers of some epochs: its rosters, and otherwise its documents.
func (s Search) historyOf(ctx context.Context, r config.Replica, from uint32, count int) ([]Past, error) {
	c, err := s.dialMember(ctx, r)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	own := make([]Past, count)
	for i := 0; i < count; i += Window {
		limited, cancel := s.forAnswer(ctx)
		stored, _ := c.StoredRosters(limited, from+uint32(i), from+uint32(min(i+Window, count)-1), nil)
		cancel() // a broken connection fails again below
		for _, one := range stored {
			if at := one.Epoch - from; at < uint32(count) {
				own[at] = pastOf(one.Roster)
			}
		}
	}
	for i := range own {
		if own[i].Kind != Unknown {
			continue
		}
		d, err := s.document(ctx, c, from+uint32(i))
		if err != nil {
			return nil, err
		}
		if d != nil {
			own[i] = pastOf(RosterAfter(d))
		}
	}
	return own, nil
}

// Kept returns the last ordinal of the anchor's epoch that is certainly still in effect in a found epoch, and the
// epochs after the anchor. The ordinal is 0 if the found epoch descends from another configuration, as after a fork.
func (s Search) Kept(ctx context.Context, f *Found) (ordinal uint64, since []Past, err error) {
	anchor, ordinal := s.Anchor, uint64(math.MaxUint64)
	since = []Past{{f.Cluster.Digest(), f.Cluster.ApplicationVersion, f.statement.Kind, f.statement.Rollback}}
	forked := f.statement.Before != fmt.Sprintf("%x", anchor.Digest())
	if f.Cluster.Epoch == anchor.Epoch {
		return ordinal, nil, nil
	}
	if f.Cluster.Epoch > anchor.Epoch+1 || f.statement.Kind == Unknown {
		s.Anchor, forked = f.Cluster, false
		if since, err = s.History(ctx, max(anchor.Epoch, 2), f.Cluster.Epoch); err != nil {
			return 0, nil, err
		}
		if anchor.Epoch > 1 { // the first epoch precedes every fork
			forked, since = since[0] != Past{} && since[0].Config != anchor.Digest(), since[1:]
		}
	}
	if forked && !reconfig.IsTranslation(&anchor) {
		return 0, since, nil
	}
	for _, p := range since {
		ordinal = min(ordinal, p.Kept())
	}
	return ordinal, since, nil
}
