package manage

import (
	"fmt"
	"testing"

	"github.com/primebft/prime/internal/proto/group"
)

// A replica that may be compromised may also be down, so a higher f makes up for a lower k.
func TestForcedChangeThatGrowsLowersNothing(t *testing.T) {
	for _, c := range []struct {
		f, k, n int
		want    string
	}{{1, 1, 7, "[f=2 k=0]"}, {0, 1, 4, "[f=1 k=0]"}, {1, 1, 10, "[f=3 k=0]"}, {0, 3, 7, "[f=0 k=3]"}} {
		now, _ := group.New(c.f, c.k) // the sizes are valid
		if got, err := resized(now, c.n, nil); err != nil || fmt.Sprint(got) != c.want {
			t.Errorf("%+v: %v, %v", c, got, err)
		}
	}
}
