package outcomecheck

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/primebft/prime"
	"github.com/primebft/prime/api"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/sys/vfs"
)

// manualPage has the table of errors.
const manualPage = "docs/develop/go.md"

// Verdict is the manual's answer to "was it executed?".
type Verdict string

// The verdicts.
const (
	Executed Verdict = "yes"
	Never    Verdict = "no"
	Unknown  Verdict = "unknown"
)

// errorsByName has the errors that the table may name.
var errorsByName = map[string]error{
	"ErrOutcomeUnknown":        api.ErrOutcomeUnknown,
	"ErrOverloaded":            api.ErrOverloaded,
	"ErrOversized":             api.ErrOversized,
	"ErrResultLost":            api.ErrResultLost,
	"ErrSessionExpired":        api.ErrSessionExpired,
	"ErrClosed":                api.ErrClosed,
	"client.ErrNotAdmitted":    client.ErrNotAdmitted,
	"client.ErrResultsDiffer":  client.ErrResultsDiffer,
	"client.ErrBadSignature":   client.ErrBadSignature,
	"prime.ErrApplication":     prime.ErrApplication,
	"prime.ErrExcluded":        prime.ErrExcluded,
	"prime.ErrReplicaUpdates":  prime.ErrReplicaUpdates,
	"prime.ErrFalseDecision":   prime.ErrFalseDecision,
	"context.Canceled":         context.Canceled,
	"context.DeadlineExceeded": context.DeadlineExceeded,
}

// method is the call that has returned an outcome.
type method string

const (
	submit method = "Submit"
	resume method = "Resume"
)

// row is a row of the table. Without errors it applies to all errors, and without a method to both methods.
type row struct {
	errors  []error
	method  method
	verdict Verdict
}

// table is the manual's table of errors, in which the first matching row applies.
type table []row

// manualTable reads the page in the working directory or the nearest directory above it.
var manualTable = sync.OnceValues(func() (table, error) {
	dir, err := os.Getwd()
	for ; err == nil; dir = filepath.Dir(dir) {
		page, unread := vfs.ReadFile(filepath.Join(dir, manualPage))
		if unread == nil {
			return parseTable(string(page))
		}
		if !errors.Is(unread, fs.ErrNotExist) || dir == filepath.Dir(dir) {
			err = unread
		}
	}
	return nil, fmt.Errorf("cannot read %s: %w; run the test inside the repository", manualPage, err)
})

var (
	tableBody = regexp.MustCompile(`(?m)^\| error \|[^|]*executed\? \|.*\n\|[-|: ]+\n((?:\|.*\n)+)`)
	rowCells  = regexp.MustCompile(`^\|([^|]+)\| (yes|no|unknown) \| [^|]+ \|`)
	codeSpan  = regexp.MustCompile("`([^`]+)`")
)

func parseTable(page string) (t table, err error) {
	body := tableBody.FindStringSubmatch(page)
	if body == nil {
		return nil, fmt.Errorf("%s has no table of errors", manualPage)
	}
	for line := range strings.Lines(body[1]) {
		cells := rowCells.FindStringSubmatch(line)
		if cells == nil {
			return nil, fmt.Errorf("%s: a row needs an error, yes, no or unknown, and an action: %s", manualPage, line)
		}
		r := row{verdict: Verdict(cells[2])}
		for _, span := range codeSpan.FindAllStringSubmatch(cells[1], -1) {
			switch name := span[1]; {
			case method(name) == submit || method(name) == resume:
				r.method = method(name)
			case errorsByName[name] != nil:
				r.errors = append(r.errors, errorsByName[name])
			default:
				return nil, fmt.Errorf("%s: the checker does not know %s; add it to errorsByName", manualPage, name)
			}
		}
		if strings.Contains(cells[1], "any other") {
			r.errors = nil // they are examples
		}
		t = append(t, r)
	}
	return t, nil
}

// verdict returns the meaning of an outcome, or "" if no row matches it.
func (t table) verdict(m method, err error) Verdict {
	if err == nil {
		return Executed
	}
	matches := func(target error) bool { return errors.Is(err, target) }
	for _, r := range t {
		if (r.method == "" || r.method == m) && (r.errors == nil || slices.ContainsFunc(r.errors, matches)) {
			return r.verdict
		}
	}
	return ""
}
