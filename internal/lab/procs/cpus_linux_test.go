package procs

import (
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// affinity returns the CPUs on which any thread of these processes may run.
func affinity(t *testing.T, pids ...int) (all unix.CPUSet) {
	t.Helper()
	for _, pid := range pids {
		threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
		if err != nil {
			t.Fatal(err)
		}
		for _, thread := range threads {
			var set unix.CPUSet
			id, _ := strconv.Atoi(thread.Name())
			_ = unix.SchedGetaffinity(id, &set) // a thread that has ended adds nothing
			for i := range set {
				all[i] |= set[i]
			}
		}
	}
	return all
}

func TestSplitCPUs(t *testing.T) {
	before := affinity(t, os.Getpid())
	if before.Count() < 2 {
		t.Skip("needs two CPUs")
	}
	c, err := start(t, "normal", time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Stop()
	cpus, restore, err := c.SplitCPUs()
	if err != nil {
		t.Fatal(err)
	}
	pids := []int{os.Getpid()}
	for _, r := range c.Replicas {
		pids = append(pids, r.Pid())
	}
	own, replicas := affinity(t, pids[0]), affinity(t, pids[1:]...)
	if own.Count() != before.Count()/2 || replicas.Count() != cpus || own.Count()+cpus != before.Count() ||
		affinity(t, pids...) != before {
		t.Errorf("of the CPUs %x, this process has %x and the replicas %x, reported as %d", before, own, replicas, cpus)
	}
	if restore(); affinity(t, pids[0]) != before {
		t.Error("this process did not get its CPUs back")
	}
}
