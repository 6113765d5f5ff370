package throttle

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"
)

// clocked is a Log in a time of its own.
func clocked() (q *Log, text *bytes.Buffer, now *time.Time) {
	text, now = &bytes.Buffer{}, new(time.Time)
	*now = time.Unix(0, 0)
	q = New(slog.New(slog.NewTextHandler(text, nil)))
	q.now = func() time.Time { return *now }
	return q, text, now
}

// TestQuiet: one line per peer and reason in ten seconds, with a count.
func TestQuiet(t *testing.T) {
	t.Parallel()
	q, text, now := clocked()
	for range 1000 {
		q.Say(slog.LevelWarn, 3, "it rains")
		q.Say(slog.LevelWarn, 4, "it rains")
		q.Warn("it snows")
		*now = now.Add(9 * time.Millisecond)
	}
	*now = now.Add(first)
	q.Say(slog.LevelWarn, 3, "it rains")
	lines := strings.Split(strings.TrimSpace(text.String()), "\n")
	if len(lines) != 4 || !strings.Contains(lines[0], "peer=3") || strings.Contains(lines[2], "peer") ||
		!strings.Contains(lines[3], "suppressed=999") {
		t.Errorf("log:\n%s", text)
	}
	if s := Clip(strings.Repeat("x", 5000)); len(s) > 210 {
		t.Errorf("clipped to %d bytes", len(s))
	}
}

// TestHealthChecks: what comes every two seconds for a day is logged ever more rarely, and is news after a break.
func TestHealthChecks(t *testing.T) {
	t.Parallel()
	q, text, now := clocked()
	for range 24 * 60 * 30 {
		q.Warn("somebody knocks")
		*now = now.Add(2 * time.Second)
	}
	lines := strings.Count(text.String(), "\n")
	if lines < 24*6 || lines > 24*6+8 {
		t.Errorf("%d lines in a day, want one in ten minutes", lines)
	}
	*now = now.Add(over)
	q.Warn("somebody knocks")
	if n := strings.Count(text.String(), "\n"); n != lines+1 {
		t.Errorf("%d lines after a break, want %d", n, lines+1)
	}
}
