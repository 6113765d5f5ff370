package client

import (
	"bytes"
	"crypto"
	"crypto/ed25519"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/router"
	"github.com/primebft/prime/internal/sys/stall"
)

// batchingClient returns a client with so many pending updates, numbered from 0, and one link that has no writer.
func batchingClient(pending int) (*Client, *link) {
	var key crypto.Signer = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	c := newClient(&Config{Key: key, BufferBytes: 1 << 20}, time.Now)
	c.links = []*link{{c: c, up: true, batches: wire.BatchLimits{Updates: 4, UpdateBytes: 4096}}}
	for seq := range uint64(pending) {
		c.open[seq] = &Pending{seq: seq, size: 1, frame: []byte{byte(seq)}, deferred: true}
	}
	return c, c.links[0]
}

func TestWhenUpdatesWaitForABatch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for name, x := range map[string]struct {
			pending, queued int
			last            func(*Pending)
			wait            time.Duration
		}{
			"light load":     {4, 1, nil, 0},
			"small share":    {12, 2, nil, maxGather},
			"a quarter":      {12, 3, nil, 0},
			"full batch":     {100, 4, nil, 0},
			"retry":          {100, 2, func(p *Pending) { p.route = submitAll(t, unconnected(t, 1), 1)[0].route }, 0},
			"signed already": {100, 2, func(p *Pending) { p.deferred = false }, 0},
		} {
			c, l := batchingClient(x.pending)
			if x.last != nil {
				x.last(c.open[uint64(x.queued-1)])
			}
			for seq := range uint64(x.queued) {
				l.submit(c.open[seq])
			}
			updates, wait := l.gathering.take(nil)
			if wait > 0 {
				<-time.After(wait)
				updates, _ = l.gathering.take(nil)
			}
			if wait != x.wait || len(updates) != x.queued {
				t.Errorf("%s: %d updates after %v, want %d after %v", name, len(updates), wait, x.queued, x.wait)
			}
		}
	})
}

// The first caller that returns after many results waits for the others. One that comes later does not.
func TestReturningCallersShareABatch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, x := range []struct {
			results     int
			after, wait time.Duration
		}{{busyUpdates, 0, maxGather}, {busyUpdates, maxGather, 0}, {busyUpdates - 1, 0, 0}} {
			c, l := batchingClient(1)
			for pending := x.results; pending > 0; pending-- {
				c.callers.observe(pending)
			}
			<-time.After(x.after)
			l.submit(c.open[0])
			if _, wait := l.gathering.take(nil); wait != x.wait {
				t.Errorf("%v after %d results, an update waits %v, want %v", x.after, x.results, wait, x.wait)
			}
		}
	})
}

func TestWhichUpdatesGoAlone(t *testing.T) {
	t.Parallel()
	idle, _ := batchingClient(1)
	busy, _ := batchingClient(2)
	certificate := reconfig.Decision{Epoch: 2, Until: time.Unix(1, 0), Votes: []reconfig.Vote{{Replica: 1}}}.Payload()
	got := []bool{busy.batchable(&Pending{}, nil), idle.batchable(&Pending{}, nil),
		busy.batchable(&Pending{route: router.Route{Urgent: true}}, nil),
		busy.batchable(&Pending{again: true}, nil),
		busy.batchable(&Pending{size: 2048}, nil), busy.batchable(&Pending{}, certificate)}
	if !got[0] || slices.Contains(got[1:], true) {
		t.Errorf("ordinary, lone, urgent, resumed, large, certificate: batched %v", got)
	}
}

// TestBatchesOfALink: a batch has exactly the consecutive updates that the link was given, within its replica's limit.
func TestBatchesOfALink(t *testing.T) {
	t.Parallel()
	for limit, want := range map[int][]int{4: {4, 1, 2}, 0: {1, 1, 1, 1, 1, 1, 1}} {
		c, l := batchingClient(10)
		l.batches.Updates = limit
		for _, seq := range []uint64{2, 1, 3, 4, 5, 7, 8} {
			l.submit(c.open[seq])
		}
		var got []int
		var rest []byte
		write := func(b []byte) error { rest = append(rest, b...); return nil }
		_, _ = c.writeUpdates(write, nil, l.gathering.updates, l.batches)
		for len(rest) > 0 {
			kind, size, _ := clientwire.ParseHeader(rest, clientwire.MaxSubmit)
			body := rest[clientwire.HeaderSize:][:size]
			b, _ := clientwire.ParseBatch(body, c.id, l.batches)
			if kind == clientwire.KindSubmit {
				s, _ := clientwire.ParseSubmit(body)
				b = wire.Batch{{Client: c.id, Seq: s.Seq, Payload: s.Payload, Sig: s.Sig}}
			}
			if !ed25519.Verify(c.id[:], b.AppendStatement(nil, [32]byte{}), b[0].Sig[:]) ||
				slices.ContainsFunc(b, func(u wire.Update) bool { return u.Payload[0] != byte(u.Seq) }) {
				t.Errorf("invalid batch %v", b)
			}
			got, rest = append(got, len(b)), rest[clientwire.HeaderSize+size:]
		}
		if !slices.Equal(got, want) {
			t.Errorf("limit %d: batches of %v, want %v", limit, got, want)
		}
	}
}

func TestSignedRepliesAreExplicit(t *testing.T) {
	t.Parallel()
	cfg := FromCluster(config.Cluster{Auth: config.AuthClient}, nil)
	if cfg.SignedReplies || !cfg.SignedUpdates {
		t.Errorf("by default: %+v", cfg)
	}
	cfg.SignedReplies = true
	if cfg.enter(config.Cluster{Auth: config.AuthReplica}); !cfg.SignedReplies {
		t.Error("a reconfiguration has turned SignedReplies off")
	}
}

// A large frame is written from its own memory, and small ones are written before the buffer grows beyond two pieces.
func TestLargeFramesAreNotCopied(t *testing.T) {
	t.Parallel()
	c, l := batchingClient(40)
	var want, got []byte
	for seq := range uint64(40) {
		size := 20 << 10
		if seq%20 == 0 {
			size = largeFrame
		}
		p := c.open[seq]
		p.frame, p.deferred = bytes.Repeat([]byte{byte(seq)}, size), false
		want = append(want, p.frame...)
		l.submit(p)
	}
	direct := 0
	buf, err := c.writeUpdates(func(b []byte) error {
		if len(b) > 0 && &b[0] == &c.open[uint64(b[0])].frame[0] {
			direct++
		}
		got = append(got, b...)
		return nil
	}, l.buf, l.gathering.updates, l.batches)
	if err != nil || !bytes.Equal(got, want) || direct != 2 || cap(buf) > 2*stall.Piece {
		t.Errorf("%d of %d bytes, %d uncopied frames, a buffer of %d: %v", len(got), len(want), direct, cap(buf), err)
	}
}
