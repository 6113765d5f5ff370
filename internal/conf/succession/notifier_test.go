package succession_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/sim/vtime"
)

// archives dials the timeline's peers, which may lack any of the documents.
type archives struct {
	*timeline
	unreadable bool // the documents are of a later version
}

type archive struct {
	*fakePeer
	unreadable bool
}

func (a archives) Dial(ctx context.Context, address string) (succession.Conn, error) {
	c, err := a.timeline.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return archive{c.(*fakePeer), a.unreadable}, nil
}

func (a archive) Next(_ context.Context, after uint32) ([]*reconfig.Document, error) {
	if a.unreadable {
		return nil, errors.New("unknown setting")
	}
	for _, d := range a.documents {
		if d.Change.Epoch > after {
			return []*reconfig.Document{d}, nil
		}
	}
	return nil, nil
}

func (a archive) Configuration(_ context.Context, epoch uint32) (string, error) {
	return string(a.documents[epoch-2].Change.Next.EncodeSigned()), nil
}

// listener checks and records the calls of a notifier.
type listener struct {
	*succession.Notifier
	t      *testing.T
	began  time.Time
	busy   time.Duration // of each call
	epochs []uint32
	log    bytes.Buffer
}

func (a archives) listen(skip bool) *listener {
	l := &listener{t: a.t, began: time.Now()}
	l.Notifier = succession.NewNotifier(succession.Search{Dialer: a, Anchor: a.anchor}, func(c config.Cluster) {
		if !bytes.Equal(c.Encode(), a.documents[c.Epoch-2].Change.Next.Encode()) {
			a.t.Errorf("epoch %d has a false configuration", c.Epoch)
		}
		l.epochs = append(l.epochs, c.Epoch)
		<-time.After(l.busy)
	}, skip, slog.New(slog.NewTextHandler(&l.log, nil)))
	return l
}

func (l *listener) want(first, last uint32, limit time.Duration) {
	l.t.Helper()
	l.Close(time.Now().Add(time.Hour))
	var want []uint32
	for epoch := first; epoch <= last; epoch++ {
		want = append(want, epoch)
	}
	if !slices.Equal(l.epochs, want) || time.Since(l.began) > limit {
		l.t.Errorf("got epochs %v after %v, want %v within %v", l.epochs, time.Since(l.began), want, limit)
	}
}

// reach serves an epoch, and returns the peers.
func (h *timeline) reach(epoch uint32) []*fakePeer {
	for h.current.Epoch < epoch {
		h.change(moreSessions)
	}
	return []*fakePeer{h.serve(1), h.serve(2), h.serve(3), h.serve(4)}
}

// forge makes a peer answer first, with other addresses in all documents, and with rosters that name these.
func (h *timeline) forge(p *fakePeer) {
	h.eachPeer(func(other *fakePeer) { other.delay += time.Millisecond })
	p.delay, p.documents, p.ledger = 0, nil, new(succession.Ledger)
	previous := succession.RosterOf(&h.anchor)
	for _, d := range h.documents {
		c := d.Change
		c.Next.Replicas = slices.Clone(c.Next.Replicas)
		c.Next.Replicas[0].ClientAddress = "127.0.0.1:9"
		forged, err := reconfig.NewDocument(c)
		if err != nil {
			h.t.Fatal(err)
		}
		p.ledger.Enter(previous, succession.RosterAfter(forged))
		p.documents, previous = append(p.documents, forged), succession.RosterAfter(forged)
	}
}

func TestNotifierFetchesMissedEpochs(t *testing.T) {
	prune := func(p *fakePeer) { p.documents = p.documents[3:] }
	for name, test := range map[string]struct {
		first uint32
		limit time.Duration
		edit  func(*timeline, []*fakePeer)
	}{
		"silent replica":  {2, 0, func(_ *timeline, p []*fakePeer) { p[0].delay = time.Hour }},
		"no rosters":      {2, 0, func(h *timeline, _ []*fakePeer) { h.eachPeer(withoutRosters) }},
		"pruned":          {5, 0, func(h *timeline, _ []*fakePeer) { h.eachPeer(prune) }},
		"false addresses": {2, time.Second, func(h *timeline, p []*fakePeer) { h.forge(p[0]) }},
		"one slow replica has the documents": {2, 5 * time.Second, func(h *timeline, p []*fakePeer) {
			h.eachPeer(withoutDocuments)
			p[0].documents, p[0].delay = h.documents, time.Second
		}},
		"pruned, and a silent replica": {5, 13 * time.Second, func(h *timeline, p []*fakePeer) {
			h.eachPeer(prune)
			p[0].delay = time.Hour
		}},
		"pruned, and forged": {5, 13 * time.Second, func(h *timeline, p []*fakePeer) {
			h.eachPeer(prune)
			h.forge(p[0])
		}},
		"pruned, and no quorum": {5, 80 * time.Second, func(h *timeline, p []*fakePeer) {
			h.eachPeer(prune)
			p[0].delay, p[1].delay = time.Hour, time.Hour
		}},
	} {
		onTimeline(t, name, func(h *timeline) {
			test.edit(h, h.reach(7))
			l := archives{timeline: h}.listen(false)
			if l.Add(h.current) {
				h.t.Error("a follower would wait for the fetch without a limit")
			}
			l.want(test.first, 7, test.limit)
			if (l.log.Len() > 0) != (test.first > 2) {
				h.t.Errorf("the log is %q", &l.log)
			}
		})
	}
	onTimeline(t, "documents of a later version", func(h *timeline) {
		h.reach(4)
		l := archives{h, true}.listen(false)
		l.Add(h.current)
		l.want(2, 4, 0)
	})
	onTimeline(t, "retired keys", func(h *timeline) {
		h.reach(3)
		entered := h.current
		h.rotate(1, 2, 3)
		h.serve(1, 2, 3, 4)
		l := archives{timeline: h}.listen(false)
		l.Add(entered)
		vtime.Elapse(2 * time.Minute)
		l.Add(h.current)
		l.want(2, 6, 3*time.Minute)
	})
}

func TestNotifierLimits(t *testing.T) {
	for name, first := range map[string]uint32{"dropped epochs are fetched": 3, "eight epochs are queued": 5} {
		onTimeline(t, name, func(h *timeline) {
			h.reach(12)
			l := archives{timeline: h}.listen(first > 3)
			l.busy = time.Second
			for _, d := range h.documents {
				l.Add(d.Change.Next)
				vtime.Elapse(time.Millisecond)
			}
			l.Wait()
			l.epochs = l.epochs[1:] // epoch 2 did not wait
			l.want(first, 12, 11*time.Second)
		})
	}
	onTimeline(t, "Close reports the entered epoch", func(h *timeline) {
		h.reach(4)
		h.eachPeer(func(p *fakePeer) { p.delay = time.Hour })
		l := archives{timeline: h}.listen(false)
		l.Add(h.current)
		l.Close(time.Now().Add(time.Second))
		l.want(4, 4, time.Second)
		if !bytes.Contains(l.log.Bytes(), []byte("count=2 before=4")) {
			h.t.Errorf("no warning of the two skipped epochs: %q", &l.log)
		}
	})
}

// Only a silent replica may have the missed epochs, so the notifier waits for it longer than a follower does.
func TestWaitForOnChangeEndsWithoutProgress(t *testing.T) {
	onTimeline(t, "silent replica", func(h *timeline) {
		h.reach(5)[0].delay = time.Hour
		h.eachPeer(withoutDocuments)
		l := archives{timeline: h}.listen(false)
		l.Add(h.current)
		l.WaitWhileProgressing(h.t.Context(), 2*time.Second)
		if took := time.Since(l.began); took != 2*time.Second {
			h.t.Errorf("waited for %v", took)
		}
		l.want(5, 5, time.Minute)
	})
}
