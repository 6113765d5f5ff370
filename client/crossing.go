package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

// A connection outlasts an epoch (docs/spec/client-protocol.md#crossing-an-epoch):
//
//  1. The replica ends the session with Leave. The link answers, adds the idle connection to Client.idle, and counts
//     as a sign of a later epoch.
//  2. At f+1 signs, the client searches on the idle connections, and enters the epoch. That replaces the waiting links.
//  3. Each new link inherits the connection to its address, and asks for a session on it.

// listsTime is how long one replica may take to send the lists of clients and readers, before others are dialed.
const listsTime = 10 * time.Second

var (
	errLeft   = errors.New("the replica is moving to the next epoch")
	errBehind = errors.New("the replica is behind")
)

// runAll runs a link, and then each of its successors.
func (l *link) runAll() {
	var idle *channel
	for l != nil {
		idle = l.run(idle)
		l.stop()
		l.c.mu.Lock()
		next := l.successor
		l.c.mu.Unlock()
		inherits := next != nil && next.replica.PublicKey.Equal(l.replica.PublicKey)
		if idle != nil && !inherits {
			idle.close()
			idle = nil
		}
		l = next
	}
}

// retire ends a link that the client's new configuration lacks. A session of an earlier epoch gets some time to end:
// its successor can then use the connection, or dials only when the replica has its new key. The caller holds c.mu.
func (l *link) retire() {
	cfg := l.c.config()
	l.gone = true
	if l.crosses && l.successor != nil && l.reportedEpoch() < cfg.Epoch {
		time.AfterFunc(cfg.Dial, l.stop)
	} else {
		l.stop()
	}
}

// setCrosses sets l.crosses, and reports whether the link is still in use.
func (l *link) setCrosses(crosses bool) bool {
	l.c.mu.Lock()
	defer l.c.mu.Unlock()
	l.crosses = crosses
	return !l.gone && l.life.Err() == nil
}

func (l *link) reportedEpoch() uint32 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.epoch
}

// refusedSession is a replica's reason to leave a connection idle.
type refusedSession struct{ error }

// resume asks for a session on an idle connection.
func (l *link) resume(ch *channel, epoch uint32) error {
	admission, err := ch.asks.Session(l.life, epoch)
	if err != nil || admission.Refused == "" {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.epoch = admission.Epoch
	return refusedSession{errors.New(admission.Refused)}
}

// awaitLeave discards the frames of a session that the client cannot use, until the replica ends it with errLeft.
func (l *link) awaitLeave(ch *channel) error {
	err := ch.conn.SetReadDeadline(time.Now().Add(l.c.config().Dial))
	for kind, body := clientwire.Kind(0), []byte(nil); err == nil; {
		kind, body, err = readFrame(ch.in, body, clientwire.MaxResultFrame, nil)
		if err == nil && kind == clientwire.KindLeave && len(body) == 0 {
			return errLeft
		}
	}
	return err
}

// answerLeave makes a connection idle. It returns errLeft unless that fails.
func (l *link) answerLeave(ch *channel) error {
	err := ch.conn.SetWriteDeadline(time.Now().Add(l.c.config().Dial))
	if err == nil {
		_, err = ch.conn.Write(clientwire.AppendLeave(nil))
	}
	if err != nil {
		return fmt.Errorf("ending the session: %w", err)
	}
	l.c.idle.Add(ch.asks)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.epoch = max(l.epoch, l.epoch+1) // a Byzantine replica can report the largest epoch
	return errLeft
}

// awaitSearch leaves an idle connection to the search, until the link is replaced. It returns earlier if the search
// fails or does not begin, because the client may be able to continue with its old configuration. It does not return
// because the search is slow: that would then dial, and the handshakes of a crowd would slow it down further.
func (l *link) awaitSearch() {
	limit := time.Tick(l.c.config().Dial)
	for state := l.c.followState(); ; {
		select {
		case <-state.finished:
		case <-limit:
			if !l.c.searching.Load() {
				return
			}
			continue
		case <-l.life.Done():
			return
		}
		if state = l.c.followState(); state.err != nil {
			return
		}
	}
}

// enterAndFetch enters an epoch. If the client needs its lists only to save them, one idle connection fetches them
// while the others begin their sessions. If that fails, save dials.
func (c *Client) enterAndFetch(ctx context.Context, found *succession.Found) error {
	var lists <-chan string
	if cfg := c.config(); found.Partial && cfg.savesLists(slog.New(slog.DiscardHandler), found) { // save logs
		lists = c.idle.Prefetch(found.Cluster.Epoch)
	}
	if err := c.enterEpoch(found); err != nil || lists == nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, listsTime)
	defer cancel()
	// One replica must not delay the search for the next epoch, or a read that waits for the earlier floor.
	for ctx.Err() == nil && !c.outdated() && !c.currentFloor().earlier.wanted {
		select {
		case text := <-lists:
			_ = found.CompleteWith(text)
			return nil
		case <-c.news:
		case <-ctx.Done():
		}
	}
	return nil
}
