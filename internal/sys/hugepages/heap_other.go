//go:build !linux || race

package hugepages

// Advise does nothing: other systems decide this by themselves, and the race detector notes something of each address
// that is allocated.
func Advise(int) {}
