package procs

import (
	"errors"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// SplitCPUs confines the replicas to half of this process's CPUs, and this process to the others, so that neither side
// can take CPU time from the other. It returns the number of the replicas' CPUs, and a function that gives this process
// all its CPUs back. With one CPU, or on systems other than Linux, it changes nothing and returns 0. A replica that
// is restarted meanwhile inherits this process's CPUs.
func (c *Cluster) SplitCPUs() (cpus int, restore func(), err error) {
	var all, replicas unix.CPUSet
	if err := unix.SchedGetaffinity(0, &all); err != nil {
		return 0, nil, fmt.Errorf("cannot read the CPU affinity: %w", err)
	}
	if all.Count() < 2 {
		return 0, func() {}, nil
	}
	own := all
	for cpu := 0; replicas.Count() < own.Count(); cpu++ {
		if own.IsSet(cpu) {
			own.Clear(cpu)
			replicas.Set(cpu)
		}
	}
	for _, r := range c.Running() {
		if err := confine(r.Pid(), replicas); err != nil {
			return 0, nil, fmt.Errorf("cannot set the CPU affinity of %s: %w", r.Name(), err)
		}
	}
	restore = func() { _ = confine(os.Getpid(), all) }
	if err := confine(os.Getpid(), own); err != nil {
		restore()
		return 0, nil, fmt.Errorf("cannot set the CPU affinity of the load generator: %w", err)
	}
	return replicas.Count(), restore, nil
}

// confine sets the affinity of all threads of a process. It repeats until it finds no new thread, because a thread
// inherits the affinity that its creator had at the time.
func confine(pid int, cpus unix.CPUSet) error {
	done := map[int]bool{}
	for before := -1; before < len(done); {
		before = len(done)
		threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
		if err != nil {
			return err
		}
		for _, thread := range threads {
			id, err := strconv.Atoi(thread.Name())
			if err == nil {
				err = unix.SchedSetaffinity(id, &cpus)
			}
			if err != nil && !errors.Is(err, unix.ESRCH) { // the thread has ended
				return err
			}
			done[id] = true
		}
	}
	return nil
}
