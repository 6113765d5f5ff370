package primetest

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
)

// maxLogLines is how many of its last log lines a cluster keeps.
const maxLogLines = 1000

// logBuffer keeps the last lines that the replicas, clients and followers of a cluster have logged.
type logBuffer struct {
	mu    sync.Mutex
	lines [maxLogLines]string
	count int
}

// logger returns a logger whose lines start with a name.
func (b *logBuffer) logger(name string) *slog.Logger { return b.loggerUntil(name, new(atomic.Bool)) }

// loggerUntil is like logger, but discards lines once off is set.
func (b *logBuffer) loggerUntil(name string, off *atomic.Bool) *slog.Logger {
	return slog.New(slog.NewTextHandler(logWriter{b, name, off}, nil))
}

// String returns the lines, oldest first.
func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	var text strings.Builder
	first := max(0, b.count-maxLogLines)
	if first > 0 {
		fmt.Fprintf(&text, "(%d earlier lines omitted)\n", first)
	}
	for i := first; i < b.count; i++ {
		text.WriteString(b.lines[i%maxLogLines])
	}
	return text.String()
}

type logWriter struct {
	buffer *logBuffer
	name   string
	off    *atomic.Bool
}

// Write adds one line.
func (w logWriter) Write(line []byte) (int, error) {
	if b := w.buffer; !w.off.Load() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.lines[b.count%maxLogLines] = w.name + " " + string(line)
		b.count++
	}
	return len(line), nil
}
