// Package health keeps what a replica lacks of the machine around it, while it goes on without: a file that cannot
// be written, a reader of its log that hangs, descriptors. `prime status`, the metrics and one line of log say it.
package health

import (
	"cmp"
	"log/slog"
	"slices"
	"sync"
	"time"
)

// Trouble is one thing that a replica lacks.
type Trouble struct {
	// Name says what kind it is, in a metric's label; it is one of the constants of this package.
	Name  string    `json:"name"`
	Since time.Time `json:"since"`
	Text  string    `json:"text"` // for people: what is lacking, what that costs, and what to do
}

// List is what one replica lacks now. Its methods may be called by many goroutines at once, and on nil, which keeps
// nothing.
type List struct {
	log *slog.Logger

	mu  sync.Mutex
	now map[string]Trouble
}

// New is the list of a replica that lacks nothing yet.
func New(log *slog.Logger) *List { return &List{log: log, now: map[string]Trouble{}} }

// Begin notes that something is lacking. Whoever finds it again says so again: it is logged when it is new.
func (l *List) Begin(name, text string) {
	if l == nil {
		return
	}
	l.mu.Lock()
	t, known := l.now[name]
	if !known {
		t = Trouble{Name: name, Since: time.Now()}
	}
	t.Text = text
	l.now[name] = t
	l.mu.Unlock()
	if !known {
		l.log.Warn("health warning raised", "trouble", name, "what", text)
	}
}

// End notes that something is there again, or was never lacking.
func (l *List) End(name string) {
	if l == nil {
		return
	}
	l.mu.Lock()
	t, known := l.now[name]
	delete(l.now, name)
	l.mu.Unlock()
	if known {
		l.log.Info("health warning cleared", "trouble", name, "after", time.Since(t.Since).Round(time.Millisecond))
	}
}

// All is what is lacking now, by name; never nil.
func (l *List) All() []Trouble {
	all := []Trouble{}
	if l == nil {
		return all
	}
	l.mu.Lock()
	for _, t := range l.now {
		all = append(all, t)
	}
	l.mu.Unlock()
	slices.SortFunc(all, func(a, b Trouble) int { return cmp.Compare(a.Name, b.Name) })
	return all
}
