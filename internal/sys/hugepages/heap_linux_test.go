//go:build !race

package hugepages

import (
	"bufio"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"unsafe"
)

// TestHeapIsAdvised: what is allocated afterwards lies where Linux has been asked for huge pages.
func TestHeapIsAdvised(t *testing.T) {
	if _, err := os.Stat("/sys/kernel/mm/transparent_hugepage"); err != nil || limited() {
		t.Skip("there are no huge pages here, or addresses are limited")
	}
	const size = 16 << 20
	Advise(8 * size)
	block := make([]byte, size)
	at := uintptr(unsafe.Pointer(&block[size/2]))
	if flags := flagsAt(t, at); !slices.Contains(flags, "hg") {
		t.Errorf("the memory at %#x has the flags %v, without hg", at, flags)
	}
}

// The runtime clears the whole of an ordinary allocation if its first page was used before.
func TestAdviseTouchesNoMemory(t *testing.T) {
	if limited() {
		t.Skip("addresses are limited, so Advise does nothing")
	}
	const size = 256 << 20
	runtime.KeepAlive(make([]byte, size/16))
	runtime.GC()
	Advise(size)
	status, _ := os.ReadFile("/proc/self/status")
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	var kib int
	if _, err := fmt.Sscan(peak, &kib); err != nil || kib<<10 > size/2 {
		t.Errorf("the peak resident memory is %d MiB after advising %d MiB; error: %v", kib>>10, size>>20, err)
	}
}

// flagsAt is what Linux notes of the mapping at an address of this process.
func flagsAt(t *testing.T, at uintptr) []string {
	t.Helper()
	f, err := os.Open("/proc/self/smaps")
	if err != nil {
		t.Skip(err)
	}
	defer func() { _ = f.Close() }()
	inside := false
	for lines := bufio.NewScanner(f); lines.Scan(); {
		var from, to uintptr
		if n, _ := fmt.Sscanf(lines.Text(), "%x-%x ", &from, &to); n == 2 {
			inside = from <= at && at < to
		} else if flags, found := strings.CutPrefix(lines.Text(), "VmFlags:"); found && inside {
			return strings.Fields(flags)
		}
	}
	t.Fatalf("no mapping has the address %#x", at)
	return nil
}
