package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"golang.org/x/term"

	"github.com/primebft/prime/internal/sys/figures"
)

// topCmd is prime top.
type topCmd struct {
	Dir   string        `required:"" placeholder:"DIR" help:"Cluster directory, or one of its replica directories."`
	Every time.Duration `default:"1s" help:"Refresh interval."`
}

// Help is shown below the flags.
func (*topCmd) Help() string {
	return `Shows the cluster table of prime status and refreshes it every second. Press q to quit.

If the output is not a terminal, it prints a timestamped line for each replica at every refresh, until it is
interrupted.

Example:
  prime top --dir demo
  prime top --dir demo | grep --line-buffered ' r3 '`
}

// leastEvery is how often replicas may be asked: each answer costs them something.
const leastEvery = 100 * time.Millisecond

// Run shows the cluster until it is told to stop.
func (c *topCmd) Run(g *globals) error {
	if c.Every < leastEvery {
		return usageError(fmt.Errorf("--every: %s is too short; the minimum is %s", c.Every, leastEvery))
	}
	first, err := look(g.ctx, c.Dir, statusTimeout)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(g.ctx)
	defer cancel()
	news := make(chan seen)
	go c.watch(ctx, first, news)
	if out, ok := g.out.(*os.File); ok && term.IsTerminal(int(out.Fd())) && os.Getenv("TERM") != "dumb" {
		return newScreen(g.in, out).show(ctx, news)
	}
	return printSeen(ctx, g.out, news)
}

// seen is how the cluster is, or why that is not known now.
type seen struct {
	at  time.Time
	all *overview
	err error
}

// watch asks the replicas again and again.
func (c *topCmd) watch(ctx context.Context, last *overview, news chan<- seen) {
	tick := time.NewTicker(c.Every)
	defer tick.Stop()
	for s := (seen{time.Now(), last, nil}); ; {
		select {
		case news <- s:
		case <-ctx.Done():
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if s.all, s.err = last.refresh(ctx, c.Dir, max(c.Every, time.Second)); s.err == nil {
			last = s.all
		}
		s.at = time.Now()
	}
}

// printSeen prints a line for each replica each time, and what is wrong when that is new.
func printSeen(ctx context.Context, out io.Writer, news <-chan seen) error {
	var before []string
	for first := true; ; first = false {
		var s seen
		select {
		case s = <-news:
		case <-ctx.Done():
			return nil
		}
		var text bytes.Buffer
		at := s.at.Format(time.TimeOnly)
		w := tabwriter.NewWriter(&text, 11, 0, 2, ' ', 0)
		if first {
			fmt.Fprintln(w, "time\t"+strings.Join(columns, "\t"))
		}
		notes := []string{}
		if s.err != nil {
			notes = append(notes, figures.Printable(s.err.Error()))
		} else {
			for i := range s.all.Replicas {
				fmt.Fprintln(w, at+"\t"+strings.Join(s.all.Replicas[i].cells(s.all.members), "\t"))
			}
			notes = append(notes, s.all.notes()...)
		}
		_ = w.Flush() // a buffer takes everything
		for _, note := range notes {
			if !slices.Contains(before, note) {
				fmt.Fprintln(&text, at, note)
			}
		}
		before = notes
		if _, err := out.Write(text.Bytes()); err != nil {
			return err
		}
	}
}

// screen is a terminal that shows one page, and has what it had before when that ends.
type screen struct {
	out    *os.File
	in     *os.File // nil: nobody types
	before *term.State
}

// Sequences that every terminal knows which has more than lines: they are those of xterm.
const (
	enterPage  = "\x1b[?1049h\x1b[?25l\x1b[?7l" // another page, no cursor, long lines are cut
	leavePage  = "\x1b[?7h\x1b[?25h\x1b[?1049l"
	toTop      = "\x1b[H"
	restOfLine = "\x1b[K"
	restOfPage = "\x1b[J"
)

func newScreen(in io.Reader, out *os.File) *screen {
	s := &screen{out: out}
	if file, ok := in.(*os.File); ok && term.IsTerminal(int(file.Fd())) {
		s.in = file
	}
	return s
}

// show draws what is new until ctx ends or somebody types q.
func (s *screen) show(ctx context.Context, news <-chan seen) (err error) {
	keys := make(chan byte)
	if s.in != nil {
		if s.before, err = term.MakeRaw(int(s.in.Fd())); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, term.Restore(int(s.in.Fd()), s.before)) }()
		go s.read(ctx, keys)
	}
	resized := make(chan os.Signal, 1)
	signal.Notify(resized, syscall.SIGWINCH)
	defer signal.Stop(resized)
	if _, err := io.WriteString(s.out, enterPage); err != nil {
		return err
	}
	defer func() {
		_, failed := io.WriteString(s.out, leavePage)
		err = errors.Join(err, failed)
	}()
	var last seen
	for {
		select {
		case last = <-news:
		case <-resized:
		case key := <-keys:
			if key == 'q' || key == 'Q' || key == ctrlC {
				return nil
			}
			continue
		case <-ctx.Done():
			return nil
		}
		if err := s.draw(&last); err != nil {
			return err
		}
	}
}

// ctrlC is what a terminal sends instead of a signal while each key is read.
const ctrlC = 3

// read passes on what is typed. It may go on waiting for a key when nobody wants it any more.
func (s *screen) read(ctx context.Context, keys chan<- byte) {
	var key [1]byte
	for {
		if n, err := s.in.Read(key[:]); err != nil || n == 0 {
			return
		}
		select {
		case keys <- key[0]:
		case <-ctx.Done():
			return
		}
	}
}

// draw fills the page.
func (s *screen) draw(now *seen) error {
	width, height, err := term.GetSize(int(s.out.Fd()))
	if err != nil || width <= 0 || height <= 0 {
		width, height = 80, 24
	}
	var text bytes.Buffer
	text.WriteString(toTop)
	lines := now.lines(width)
	if room := max(1, height-1); len(lines) > room {
		hidden := len(lines) - room + 1
		lines = append(lines[:room-1], fmt.Sprintf("… %d more lines: enlarge the window", hidden))
	}
	for _, line := range lines {
		text.WriteString(line + restOfLine + "\r\n")
	}
	text.WriteString(now.at.Format(time.TimeOnly) + "  press q to quit" + restOfLine + restOfPage)
	_, err = s.out.Write(text.Bytes())
	return err
}

// lines is the page. The table is cut where the window ends, and what is wrong is folded.
func (s *seen) lines(width int) []string {
	if s.err != nil {
		return fold(figures.Printable(s.err.Error()), width)
	}
	lines := s.all.table()
	for i, note := range s.all.notes() {
		if i == 0 {
			lines = append(lines, "")
		}
		lines = append(lines, fold(note, width)...)
	}
	return lines
}

// fold breaks a line between words, so that none is wider than a window.
func fold(line string, width int) (lines []string) {
	const indent = "    "
	now := ""
	for _, word := range strings.Fields(line) {
		if now != "" && len([]rune(now))+1+len([]rune(word)) > width {
			lines = append(lines, now)
			now = indent + word
			continue
		}
		if now != "" {
			now += " "
		}
		now += word
	}
	return append(lines, now)
}
