package logqueue_test

import (
	"bufio"
	"io"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sys/health"
	"github.com/primebft/prime/internal/sys/logqueue"
)

// TestReaderHangs: nobody waits for a reader that hangs. It gets all lines that had room, in order, and hears how many
// did not; the trouble is known while it lasts.
func TestReaderHangs(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	q := logqueue.New(w)
	lacks := health.New(slog.New(slog.DiscardHandler))
	q.Tell(lacks)
	line := strings.Repeat("x", 999) + "\n"
	const lines = 4000 // more than the pipe and the queue take
	for range lines {
		if n, err := q.Write([]byte(line)); n != len(line) || err != nil {
			t.Fatal(n, err)
		}
	}
	wait.Until(t, "the reader is reported", func() bool {
		return len(lacks.All()) == 1 && lacks.All()[0].Name == health.LogReader
	})
	all := bufio.NewReader(r)
	got, missing := 0, 0 // there are several gaps if the queue was full before the pipe was
	for text := ""; text != "back\n"; {
		if text, err = all.ReadString('\n'); err != nil {
			t.Fatal(err)
		}
		if _, count, ok := strings.Cut(text, "in time\" lines="); ok {
			n, _ := strconv.Atoi(strings.TrimSpace(count))
			missing += n
		} else if text == line {
			if got++; got == 500 { // there is room again
				_, _ = q.Write([]byte("back\n"))
			}
		}
	}
	if got < 1000 || missing == 0 || got+missing != lines {
		t.Errorf("of %d lines %d are read, and %d said to be missing", lines, got, missing)
	}
	wait.Until(t, "the warning ends", func() bool { return len(lacks.All()) == 0 })
	if err := q.Close(); err != nil {
		t.Error(err)
	}
	if _, err := q.Write([]byte("late\n")); err == nil {
		t.Error("it takes lines after its end")
	}
}

// TestReaderGone: a reader that is gone is a trouble, and none for whoever logs. One that comes back hears of the loss.
func TestReaderGone(t *testing.T) {
	t.Parallel()
	w := &broken{gone: make(chan struct{}, 9)}
	q := logqueue.New(w)
	lacks := health.New(slog.New(slog.DiscardHandler))
	q.Tell(lacks)
	w.gone <- struct{}{}
	if _, err := q.Write([]byte("lost\n")); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "there is a warning", func() bool { return len(lacks.All()) == 1 })
	if _, err := q.Write([]byte("there\n")); err != nil {
		t.Fatal(err)
	}
	if err := q.Close(); err != nil {
		t.Fatal(err)
	}
	if text := w.text.String(); !strings.Contains(text, "lines=1") || !strings.HasSuffix(text, "there\n") ||
		strings.Contains(text, "lost") {
		t.Errorf("written: %q", text)
	}
	if all := lacks.All(); len(all) != 0 {
		t.Errorf("still %v", all)
	}
}

// broken fails as often as it is told to.
type broken struct {
	gone chan struct{}
	text strings.Builder
}

func (b *broken) Write(line []byte) (int, error) {
	select {
	case <-b.gone:
		return 0, io.ErrClosedPipe
	default:
		return b.text.Write(line)
	}
}
