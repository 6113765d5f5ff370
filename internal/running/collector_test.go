package running

import (
	"math"
	"os"
	"os/exec"
	"runtime"
	"runtime/metrics"
	"testing"

	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/running/invocation"
)

func TestGCPercent(t *testing.T) {
	for _, c := range []struct {
		live, limit int64
		want        int
	}{
		{0, math.MaxInt64, 800}, {8 << 20, math.MaxInt64, 400}, {32 << 20, math.MaxInt64, 100},
		{1 << 40, math.MaxInt64, 100}, {8 << 20, 256 << 20, 200}, {1 << 20, 64 << 20, 100}, {0, 0, 100},
	} {
		if got := gcPercent(c.live, c.limit); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

// Each case has its own process, because the collector's settings are global.
func TestCollectLessOften(t *testing.T) {
	setting := os.Getenv("PRIME_TEST_COLLECTOR")
	if setting == "" {
		for _, setting := range []string{"GOGC=", "GOGC=100", "GOMEMLIMIT=64MiB"} {
			child := exec.Command(os.Args[0], "-test.run=^TestCollectLessOften$")
			child.Env = append(os.Environ(), "GOGC=", "GOMEMLIMIT=", setting, "PRIME_TEST_COLLECTOR="+setting)
			if out, err := child.CombinedOutput(); err != nil {
				t.Errorf("%s: %v\n%s", setting, err, out)
			}
		}
		return
	}
	raised := func() bool {
		runtime.GC()
		percent := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		metrics.Read(percent)
		return percent[0].Value.Uint64() > 100
	}
	CollectLessOften(&invocation.Invocation{Err: os.Stderr})
	if setting != "GOGC=" {
		if raised() {
			t.Error("the percentage was raised")
		}
		return
	}
	for range 2 {
		wait.Until(t, "a small heap is collected less often", raised)
		data := make([]byte, heapGrowth)
		wait.Until(t, "a large heap is collected as usual", func() bool { return !raised() })
		runtime.KeepAlive(data)
	}
}
