// Package throttle limits the rate of log lines that a remote party can cause, such as those about unauthenticated
// connections or unreachable peers.
package throttle

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// The same is said once in pause. While its cause goes on, the pause doubles, up to most, so that a peer that is down
// for a day, or a health check, is not most of the log. Once it has been away for over, it is news again.
const (
	first = 10 * time.Second
	most  = 10 * time.Minute
	over  = time.Minute
)

// Log is a logger that nobody can make talk much: one line for each topic in a pause, with a count of those left out.
// Reasons are constants of the program and peers are few, so its memory is bounded as well.
type Log struct {
	out  *slog.Logger
	now  func() time.Time
	mu   sync.Mutex
	said map[Topic]*silence
}

// Topic is what is not said again and again.
type Topic struct {
	Peer   int // 0: nobody that is known
	Reason string
}

type silence struct {
	until time.Time     // no line before
	pause time.Duration // that follows the next line
	last  time.Time     // when there was something to say
	left  int
}

// New makes a Log that writes to out.
func New(out *slog.Logger) *Log {
	return &Log{out: out, now: time.Now, said: map[Topic]*silence{}}
}

// Warn is Say for a warning about nobody that is known. The reason is a constant.
func (q *Log) Warn(reason string, attrs ...slog.Attr) { q.Say(slog.LevelWarn, 0, reason, attrs...) }

// Say logs one line about a peer, unless it said the same of it a moment ago.
func (q *Log) Say(level slog.Level, peer int, reason string, attrs ...slog.Attr) {
	if left, ok := q.Due(Topic{peer, reason}); ok {
		q.Write(level, Topic{peer, reason}, left, attrs...)
	}
}

// Write logs a line that is due. Callers that often have nothing to say ask Due first and spare the attributes.
func (q *Log) Write(level slog.Level, t Topic, left int, attrs ...slog.Attr) {
	if t.Peer != 0 {
		attrs = append(attrs, slog.Int("peer", t.Peer))
	}
	if left > 0 {
		attrs = append(attrs, slog.Int("suppressed", left))
	}
	q.out.LogAttrs(context.Background(), level, t.Reason, attrs...)
}

// Due reports whether a line may be logged now, and how many were left out since the last.
func (q *Log) Due(t Topic) (left int, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := q.now()
	s := q.said[t]
	if s == nil {
		s = &silence{}
		q.said[t] = s
	}
	if now.Sub(s.last) >= over {
		s.pause, s.until = first, now
	}
	s.last = now
	if now.Before(s.until) {
		s.left++
		return 0, false
	}
	left, s.left, s.until = s.left, 0, now.Add(s.pause)
	s.pause = min(2*s.pause, most)
	return left, true
}

// Clip keeps a text that a stranger had a hand in to a length that a log line can bear.
func Clip(s string) string {
	const bytes = 200
	if len(s) > bytes {
		return s[:bytes] + "…"
	}
	return s
}
