//go:build !linux && !darwin

package address

// limitSegments does nothing: this system has its own way.
func limitSegments(int, int) {}
