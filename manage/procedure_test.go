package manage

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/ops/survey"
)

// TestReportMatchesTheClaim stops every procedure in each of its stages, by a rejection and by an interrupt.
func TestReportMatchesTheClaim(t *testing.T) {
	for kind := change.Ordinary; kind <= change.Reset; kind++ {
		for stop, last := 0, false; !last; stop++ {
			for _, interrupted := range []bool{false, true} {
				at, r, err := stopAt(t.Context(), kind, stop, interrupted)
				text, pending := fmt.Sprint(err), at.Claim() != change.Unchanged
				saysUnchanged := strings.HasSuffix(text, "nothing has changed") || strings.Contains(text, "nothing has changed:")
				saysCommitted := strings.Contains(text, "after the change was committed")
				last = at == change.Finishing
				switch {
				case errors.Is(err, ErrPending) != pending, (r != nil) != pending, pending && r.Outcome != OutcomePending:
					t.Errorf("kind %d, %s: result %+v with %v", kind, at, r, err)
				case saysUnchanged == pending, saysCommitted != (interrupted && !last && at.Claim() == change.Effective):
					t.Errorf("kind %d, %s: %v", kind, at, err)
				case interrupted && !errors.Is(err, context.Canceled):
					t.Errorf("kind %d, %s: %v does not match the context's error", kind, at, err)
				}
			}
		}
	}
}

// stopAt runs a procedure whose actions fail after a number of successes, and returns the first stage that fails.
func stopAt(ctx context.Context, kind change.Kind, stop int, interrupted bool) (at change.Stage, r *Result, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r, err = run(ctx, Cluster{}, func(c *call) (*Result, error) {
		p := &plan{call: c, kind: kind, running: new(survey.Running), document: new(reconfig.Document)}
		return p.carryOut(func(a change.Action) (change.Outcome, error) {
			if stop--; stop >= 0 {
				return change.OK, nil
			}
			if at == "" {
				at = a.Stage
			}
			if interrupted {
				cancel()
				return change.Failed, ctx.Err()
			}
			return change.Failed, change.Rejection{Cause: "r4 refuses", Remedy: change.Repeat}
		})
	})
	return at, r, err
}
