//go:build !race

package hugepages

import (
	"bytes"
	"runtime"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/primebft/prime/internal/sys/vfs"
)

// Advise asks Linux for huge pages for the next bytes that the heap grows by, or for a quarter of the machine's memory
// if that is less. It is called once, early, by a program that is a replica and nothing else. It takes no memory: the
// runtime maps an allocation that nobody touches, keeps the addresses when that is garbage, and uses them first. Linux
// remembers what it was told of them.
func Advise(heap int) {
	var machine unix.Sysinfo_t
	if limited() || unix.Sysinfo(&machine) != nil {
		return
	}
	addresses := untouched(int(min(uint64(heap), uint64(machine.Totalram)*uint64(machine.Unit)/4)))
	_ = unix.Madvise(addresses, unix.MADV_HUGEPAGE) // refused: the heap stays as it is
	runtime.KeepAlive(addresses)
	runtime.GC()
}

// untouched allocates memory without clearing it. With make, the runtime clears, and so makes resident, the whole
// allocation if its first page was used before. A strings.Builder is the only public way to avoid that.
func untouched(size int) []byte {
	var b strings.Builder
	b.Grow(size)
	b.WriteByte(0) // an empty string need not point to the allocation
	return unsafe.Slice(unsafe.StringData(b.String()), size)
}

// limited reports whether addresses count although nobody touches them. The runtime ends a process that is refused
// some.
func limited() bool {
	for _, which := range []int{unix.RLIMIT_AS, unix.RLIMIT_DATA} {
		var addresses unix.Rlimit
		if unix.Getrlimit(which, &addresses) != nil || addresses.Cur != unix.RLIM_INFINITY {
			return true
		}
	}
	strict, err := vfs.ReadFile("/proc/sys/vm/overcommit_memory")
	return err != nil || bytes.HasPrefix(strict, []byte("2"))
}
