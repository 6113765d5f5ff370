package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime/metrics"
	"runtime/pprof"
	"syscall"
	"time"
)

// work counts what one process has done.
type work struct {
	CPU       time.Duration
	Allocated uint64 // bytes on the heap

	// The remaining fields need a countingReplica.
	Ordinals        uint64 // or decided proposals
	Messages, Bytes uint64 // sent to other replicas
}

// countingReplica is a replica that counts the work of its protocol.
type countingReplica interface{ work() work }

// workOf returns the work of this process so far.
func workOf(r replica) (w work) {
	if counting, ok := r.(countingReplica); ok {
		w = counting.work()
	}
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) == nil {
		w.CPU = time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	heap := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(heap)
	w.Allocated = heap[0].Value.Uint64()
	return w
}

func (w work) since(old work) work {
	return work{w.CPU - old.CPU, w.Allocated - old.Allocated, w.Ordinals - old.Ordinals, w.Messages - old.Messages,
		w.Bytes - old.Bytes}
}

// workFigures are the counted work of all processes. They depend less on the machine than times do.
type workFigures struct {
	PerOrdinal float64 `json:"updates_per_ordinal,omitempty"`
	Messages   float64 `json:"peer_messages_per_update,omitempty"`
	Bytes      float64 `json:"peer_bytes_per_update,omitempty"`
	Allocated  float64 `json:"allocated_bytes_per_update"`
}

func newWorkFigures(all []done, updates float64) (f workFigures) {
	ordinals := uint64(0)
	for _, d := range all {
		ordinals += d.Work.Ordinals
		f.Messages += float64(d.Work.Messages) / updates
		f.Bytes += float64(d.Work.Bytes) / updates
		f.Allocated += float64(d.Work.Allocated) / updates
	}
	if ordinals > 0 {
		f.PerOrdinal = updates * float64(len(all)) / float64(ordinals)
	}
	return f
}

// labelAsClient gives this goroutine, and those that it starts from now on, the label role=client in CPU profiles.
func labelAsClient() {
	pprof.SetGoroutineLabels(pprof.WithLabels(context.Background(), pprof.Labels("role", "client")))
}

// profileCPU calls f, and writes a CPU profile of that time to prefix.rID.pprof, unless prefix is empty.
func profileCPU(prefix string, id int, f func()) error {
	if prefix == "" {
		f()
		return nil
	}
	file, err := os.Create(fmt.Sprintf("%s.r%d.pprof", prefix, id))
	if err != nil {
		return err
	}
	if err = pprof.StartCPUProfile(file); err == nil {
		f()
		pprof.StopCPUProfile()
	}
	return errors.Join(err, file.Close())
}
