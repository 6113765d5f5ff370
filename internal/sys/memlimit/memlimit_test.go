package memlimit

import (
	"testing"
	"testing/fstest"
)

// TestMemoryLimit: the machine's memory, or less if the process, or a group around it, may have less.
func TestMemoryLimit(t *testing.T) {
	t.Parallel()
	const meminfo = "MemFree:  100 kB\nMemTotal:     2000 kB\nSwapTotal: 5 kB\n"
	for name, test := range map[string]struct {
		files map[string]string
		want  uint64
	}{
		"another system": {nil, 0},
		"unknown":        {map[string]string{"proc/meminfo": "MemFree: 100 kB\n"}, 0},
		"whole machine":  {map[string]string{"proc/meminfo": meminfo}, 2000 << 10},
		"container": {map[string]string{"proc/meminfo": meminfo, "proc/self/cgroup": "0::/\n",
			"sys/fs/cgroup/memory.max": "4096\n"}, 4096},
		"outside a group": {map[string]string{"proc/meminfo": meminfo, "proc/self/cgroup": "0::/../x\n"}, 2000 << 10},
		"service": {map[string]string{"proc/meminfo": meminfo,
			"proc/self/cgroup": "1:cpu:/\n0::/system.slice/prime.service\n",
			"sys/fs/cgroup/system.slice/prime.service/memory.max": "max\n",
			"sys/fs/cgroup/system.slice/memory.max":               "8192\n"}, 8192},
		"throttled": {map[string]string{"proc/self/cgroup": "0::/\n",
			"sys/fs/cgroup/memory.max": "8192\n", "sys/fs/cgroup/memory.high": "4096\n"}, 4096},
		"old, unlimited": {map[string]string{"proc/self/cgroup": "5:memory:/\n",
			"sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712\n"}, 0},
		"old container": {map[string]string{"proc/meminfo": meminfo,
			"proc/self/cgroup":                           "5:cpu,memory:/docker/c0ffee\n0::/\n",
			"sys/fs/cgroup/memory/memory.limit_in_bytes": "16384\n"}, 16384},
		"old, hidden ancestor": {map[string]string{"proc/self/cgroup": "5:memory:/task/c0ffee\n",
			"sys/fs/cgroup/memory/memory.stat": "rss 1\nhierarchical_memory_limit 8192\ntotal_rss 2\n"}, 8192},
		"old service": {map[string]string{"proc/meminfo": meminfo, "proc/self/cgroup": "5:memory:/system.slice\n",
			"sys/fs/cgroup/memory/memory.limit_in_bytes":              "9223372036854771712\n",
			"sys/fs/cgroup/memory/system.slice/memory.limit_in_bytes": "12288\n"}, 12288},
	} {
		root := fstest.MapFS{}
		for path, text := range test.files {
			root[path] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := Available(root); got != test.want {
			t.Errorf("%s: %d bytes, want %d", name, got, test.want)
		}
	}
}

func TestMappedFilesAreNotCounted(t *testing.T) {
	t.Parallel()
	const status = "VmRSS:\t 1230 kB\nRssAnon:\t 200 kB\nRssFile:\t 1000 kB\nRssShmem:\t 30 kB\n"
	if got := Used(fstest.MapFS{"proc/self/status": {Data: []byte(status)}}); got != 230<<10 {
		t.Errorf("%d bytes, want 230 KiB", got)
	}
}

func FuzzAvailable(f *testing.F) {
	f.Add([]byte("0::/a/b\n5:memory:x\n"), []byte("4096\n"), []byte("MemTotal: 8 kB\n"))
	f.Fuzz(func(t *testing.T, groups, limit, meminfo []byte) {
		root := fstest.MapFS{"proc/self/cgroup": {Data: groups}, "sys/fs/cgroup/memory.max": {Data: limit},
			"proc/meminfo": {Data: meminfo}}
		if group, all := Cgroup(root), Available(root); int64(group) < 0 || group > 0 && all > group {
			t.Errorf("%d bytes are available in a group with %d", all, group)
		}
	})
}
