package prime_test

import (
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/api"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/errkind"
)

// sharedErrors has the values of the errors whose name is in several packages, by package directory and name.
var sharedErrors = map[string]map[string]error{
	"api": {"ErrClosed": api.ErrClosed, "ErrNoQuery": api.ErrNoQuery, "ErrNotReader": api.ErrNotReader,
		"ErrOutcomeUnknown": api.ErrOutcomeUnknown, "ErrOverloaded": api.ErrOverloaded, "ErrOversized": api.ErrOversized,
		"ErrQueriesUnsupported": api.ErrQueriesUnsupported, "ErrResultLost": api.ErrResultLost,
		"ErrSessionExpired": api.ErrSessionExpired, "ErrQueryFailed": api.ErrQueryFailed,
		"ErrResultsDiffer": api.ErrResultsDiffer},
	"client": {"ErrClosed": client.ErrClosed, "ErrNoQuery": client.ErrNoQuery, "ErrNotReader": client.ErrNotReader,
		"ErrOutcomeUnknown": client.ErrOutcomeUnknown, "ErrOverloaded": client.ErrOverloaded,
		"ErrOversized": client.ErrOversized, "ErrQueriesUnsupported": client.ErrQueriesUnsupported,
		"ErrResultLost": client.ErrResultLost, "ErrSessionExpired": client.ErrSessionExpired,
		"ErrResultsDiffer": client.ErrResultsDiffer, "ErrQueryFailed": client.ErrQueryFailed,
		"ErrGivenUp": client.ErrGivenUp},
	"follow": {"ErrClosed": follow.ErrClosed, "ErrGivenUp": follow.ErrGivenUp, "ErrNotReader": follow.ErrNotReader,
		"ErrRecordsGone": follow.ErrRecordsGone},
	".": {"ErrClosed": prime.ErrClosed, "ErrGivenUp": prime.ErrGivenUp, "ErrOutcomeUnknown": prime.ErrOutcomeUnknown,
		"ErrOverloaded": prime.ErrOverloaded, "ErrOversized": prime.ErrOversized, "ErrRecordsGone": prime.ErrRecordsGone,
		"ErrResultLost": prime.ErrResultLost, "ErrSessionExpired": prime.ErrSessionExpired},
}

// declaredErrors returns the names of the exported error variables in the source of a package.
func declaredErrors(t *testing.T, dir string) (names []string) {
	t.Helper()
	files, _ := filepath.Glob(filepath.Join(dir, "*.go"))
	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			if spec, ok := node.(*ast.ValueSpec); ok {
				for _, id := range spec.Names {
					if strings.HasPrefix(id.Name, "Err") {
						names = append(names, id.Name)
					}
				}
			}
		}
	}
	return names
}

// TestErrorsOfOneNameMatch finds the shared names in the source, so that a new one cannot be forgotten.
func TestErrorsOfOneNameMatch(t *testing.T) {
	t.Parallel()
	packages := map[string][]string{} // by error name
	for dir := range sharedErrors {
		for _, name := range declaredErrors(t, dir) {
			packages[name] = append(packages[name], dir)
		}
	}
	if len(packages["ErrClosed"]) != len(sharedErrors) {
		t.Fatalf("the declarations were not found: %v", packages)
	}
	for name, dirs := range packages {
		for _, dir := range dirs {
			if len(dirs) > 1 && sharedErrors[dir][name] == nil {
				t.Errorf("%s is declared in %v: add that of %s to sharedErrors", name, dirs, dir)
			}
		}
	}
	for dir, errs := range sharedErrors {
		for name, err := range errs {
			for targetDir, targets := range sharedErrors {
				for targetName, target := range targets {
					if got := errors.Is(fmt.Errorf("wrapped: %w", err), target); got != (name == targetName) {
						t.Errorf("errors.Is(%s.%s, %s.%s) = %v", dir, name, targetDir, targetName, got)
					}
				}
			}
		}
	}
}

// OutcomeUnknownError is a program's own type, which only looks like those of the library.
type OutcomeUnknownError struct {
	Seq   uint64
	Cause error
	Own   bool
}

func (*OutcomeUnknownError) Error() string { return "own" }

func TestOutcomeUnknownErrorsMatch(t *testing.T) {
	t.Parallel()
	for _, err := range []error{&api.OutcomeUnknownError{Seq: 7, Cause: context.Canceled},
		&prime.OutcomeUnknownError{Seq: 7, Cause: context.Canceled},
		&client.OutcomeUnknownError{Seq: 7, Cause: context.Canceled}} {
		wrapped := fmt.Errorf("wrapped: %w", err)
		var shared *api.OutcomeUnknownError
		local, _ := errors.AsType[*prime.OutcomeUnknownError](wrapped)
		remote, _ := errors.AsType[*client.OutcomeUnknownError](wrapped)
		if !errors.As(wrapped, &shared) || local == nil || remote == nil {
			t.Fatalf("%T is found as %v, %v and %v", err, shared, local, remote)
		}
		if shared.Seq != 7 || local.Seq != 7 || remote.Seq != 7 || !errors.Is(shared, context.Canceled) {
			t.Errorf("%T has become %v, %v and %v", err, shared, local, remote)
		}
		if errors.As(wrapped, new(*OutcomeUnknownError)) || errors.As(wrapped, new(*prime.Overloaded)) ||
			errors.As(wrapped, new(interface{ Temporary() bool })) {
			t.Errorf("%T is found as an unrelated type", err)
		}
	}
}

// TestErrorsWithOneRemedy checks that both names match both causes, and that the commands can tell the causes apart.
func TestErrorsWithOneRemedy(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, alias, cause error }{
		{prime.ErrGivenUp, prime.ErrReset, errkind.ErrReset},
		{prime.ErrApplication, prime.ErrExcluded, node.ErrExcluded},
	} {
		if c.name != c.alias || !errors.Is(fmt.Errorf("wrapped: %w", c.cause), c.name) {
			t.Errorf("%q and %q do not both match %q", c.alias, c.cause, c.name)
		}
		if errors.Is(c.name, c.cause) || errors.Is(c.cause, prime.ErrClosed) {
			t.Errorf("%q matches another cause", c.cause)
		}
	}
}
