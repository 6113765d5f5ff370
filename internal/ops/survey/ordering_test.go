package survey

import (
	"strings"
	"testing"
	"testing/synctest"
)

func TestCountStall(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		f, k       int
		conditions string // in the order of arrival; "-" is a failed request, and the other replicas never respond
		want       bool
	}{
		{1, 0, "stalled ok ok", false},
		{1, 0, "stalled - - -", false},
		{1, 0, "ok stalled stalled", true},
		{1, 0, "unavailable unavailable stalled stalled", true},
		{1, 0, "unavailable unavailable busy ok", false},
		{1, 1, "stalled unavailable - - - -", false},
		{1, 1, "ok stalled stalled stalled", true},
		{2, 0, "ok ok stalled stalled stalled", true},
		{0, 0, "unhealthy", true},
	} {
		synctest.Test(t, func(t *testing.T) {
			conditions := make(chan string, 3*test.f+2*test.k+1)
			for c := range strings.FieldsSeq(test.conditions) {
				conditions <- strings.Trim(c, "-")
			}
			if got := countStall(test.f, test.k, conditions); got != test.want {
				t.Errorf("%+v: got %v", test, got)
			}
		})
	}
}
