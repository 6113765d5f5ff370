package health_test

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/sys/health"
)

// TestList: a trouble is logged when it begins and when it ends, however often it is found, and keeps its beginning.
func TestList(t *testing.T) {
	var text bytes.Buffer
	l := health.New(slog.New(slog.NewTextHandler(&text, nil)))
	l.End(health.Folder)
	l.Begin(health.LogReader, "nobody reads")
	l.Begin(health.Folder, "read-only")
	first := l.All()[0].Since
	l.Begin(health.Folder, "full")
	all := l.All()
	if len(all) != 2 || all[0].Name != health.Folder || all[0].Text != "full" || !all[0].Since.Equal(first) ||
		all[1].Name != health.LogReader {
		t.Fatalf("the troubles are %+v", all)
	}
	l.End(health.Folder)
	l.End(health.Folder)
	if all := l.All(); len(all) != 1 || all[0].Name != health.LogReader {
		t.Errorf("after the end of one: %+v", all)
	}
	if n := strings.Count(text.String(), "trouble="+health.Folder); n != 2 {
		t.Errorf("%d lines of log about one trouble, want 2:\n%s", n, &text)
	}
	var none *health.List
	none.Begin(health.Folder, "")
	none.End(health.Folder)
	if all := none.All(); all == nil || len(all) != 0 {
		t.Errorf("no list has %v", all)
	}
}
