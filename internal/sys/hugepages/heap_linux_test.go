//go:build !race

package hugepages

import (
	"bufio"
	"fmt"
	"os"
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
