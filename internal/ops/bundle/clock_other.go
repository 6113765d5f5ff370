//go:build !linux

package bundle

// clock is whether somebody keeps the machine's clock right: this system does not say.
func clock() string { return "this system does not report whether it is synchronized" }
