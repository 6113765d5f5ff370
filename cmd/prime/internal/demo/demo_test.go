package demo

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/group"
)

func TestParseKills(t *testing.T) {
	t.Parallel()
	got, err := parseKills([]string{"r3@7s", "1@500ms"}, group.MustNew(1, 0), 15*time.Second)
	if want := []kill{{3, 7 * time.Second}, {1, 500 * time.Millisecond}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("parseKills = %v, %v; want %v", got, err, want)
	}
}
