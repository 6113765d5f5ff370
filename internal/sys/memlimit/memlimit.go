// Package memlimit reads from Linux how much memory the process uses and may use. Each function takes the machine's
// root directory, and returns bytes, or 0 if the value is unknown. The package changes no setting.
package memlimit

import (
	"bytes"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/primebft/prime/internal/sys/vfs"
)

// Available returns the machine's memory, or the cgroup's limit if that is lower.
func Available(root fs.FS) uint64 { return lower(sum(root, "proc/meminfo", "MemTotal:"), Cgroup(root)) }

// Used returns the resident memory without mapped files, which the kernel can reclaim. Files in tmpfs count.
func Used(root fs.FS) uint64 { return sum(root, "proc/self/status", "RssAnon:", "RssShmem:") }

// Cgroup returns the lowest limit at which the process's cgroup, or one above it, is killed or throttled.
func Cgroup(root fs.FS) (limit uint64) {
	text := read(root, "proc/self/cgroup")
	for line := range strings.Lines(string(text)) {
		hierarchy, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controllers, group, _ := strings.Cut(rest, ":")
		switch {
		case !strings.HasPrefix(group, "/") || group != path.Clean(group): // outside the cgroup namespace
		case hierarchy == "0" && controllers == "": // version 2
			limit = lower(limit, groupLimit(root, "sys/fs/cgroup", group, "memory.max", "memory.high"))
		case slices.Contains(strings.Split(controllers, ","), "memory"):
			limit = lower(limit, groupLimit(root, "sys/fs/cgroup/memory", group, "memory.limit_in_bytes", "memory.stat"))
		}
	}
	return limit
}

// groupLimit returns the lowest value in the files of a group and its ancestors. A container often sees the host's path
// of its group, but only the top directory, which then has its limit.
func groupLimit(root fs.FS, mount, group string, files ...string) (limit uint64) {
	for ; ; group = path.Dir(group) {
		for _, file := range files {
			text := read(root, path.Join(mount, group, file))
			if file == "memory.stat" { // its limit includes the ancestors that a container cannot see
				_, text, _ = bytes.Cut(text, []byte("hierarchical_memory_limit "))
				text, _, _ = bytes.Cut(text, []byte("\n"))
			}
			// Without a limit, version 2 has "max", and version 1 almost 2^63.
			if value, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 62); err == nil {
				limit = lower(limit, value)
			}
		}
		if group == "/" {
			return limit
		}
	}
}

// read returns the content of a kernel file, or nothing if it cannot be read.
func read(root fs.FS, name string) []byte {
	f, err := root.Open(name)
	if err != nil {
		return nil
	}
	defer f.Close()
	text, _ := vfs.ReadAll(f, vfs.MaxFile)
	return text
}

// sum adds up the named lines of the form "Name: 123 kB".
func sum(root fs.FS, file string, names ...string) (total uint64) {
	text := read(root, file)
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) == 3 && slices.Contains(names, f[0]) && f[2] == "kB" {
			kib, err := strconv.ParseUint(f[1], 10, 50)
			if err != nil {
				return 0
			}
			total += kib << 10
		}
	}
	return total
}

// lower returns the lower of two limits, where 0 is no limit.
func lower(a, b uint64) uint64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}
