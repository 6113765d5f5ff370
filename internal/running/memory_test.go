package running

import (
	"math"
	"testing"
	"testing/fstest"
)

func TestGoMemoryLimit(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]int64{"1000000\n": 900000, "max\n": math.MaxInt64, "": math.MaxInt64} {
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte("0::/\n")},
			"proc/meminfo": {Data: []byte("MemTotal: 2000 kB\n")}, "sys/fs/cgroup/memory.max": {Data: []byte(text)}}
		if got := goMemoryLimit(root); got != want {
			t.Errorf("memory.max %q: got %d, want %d", text, got, want)
		}
	}
}
