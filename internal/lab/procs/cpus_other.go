//go:build !linux

package procs

// SplitCPUs gives the replicas and this process separate CPUs on Linux. Here it changes nothing and returns 0.
func (c *Cluster) SplitCPUs() (cpus int, restore func(), err error) { return 0, func() {}, nil }
