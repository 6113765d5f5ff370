//go:build !prime_minimal

package build

// Minimal reports whether this is the minimal build; see MinimalTag.
const Minimal = false
