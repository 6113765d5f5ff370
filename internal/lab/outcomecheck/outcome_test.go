package outcomecheck

import (
	"errors"
	"fmt"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/api"
	"github.com/primebft/prime/client"
)

// The checker compares the manual's table with what clusters execute, so api.OutcomeOf must agree with that table.
func TestOutcomeOfAgreesWithManual(t *testing.T) {
	manual, err := manualTable()
	if err != nil {
		t.Fatal(err)
	}
	all := []error{nil, errors.New("another error"), client.ErrResultLost, prime.ErrResultLost}
	for _, err := range errorsByName {
		all = append(all, err, fmt.Errorf("wrapped: %w", err), &api.OutcomeUnknownError{Cause: err},
			&client.OutcomeUnknownError{Cause: err}, &prime.OutcomeUnknownError{Cause: err})
	}
	names := map[Verdict]string{Executed: "executed", Never: "not executed", Unknown: "unknown"}
	for _, err := range all {
		for _, m := range []method{submit, resume} {
			if got, want := api.OutcomeOf(err, m == resume), names[manual.verdict(m, err)]; got.String() != want {
				t.Errorf("%v from %s: %v, want %s", err, m, got, want)
			}
		}
	}
}
