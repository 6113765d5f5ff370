// Package jobqueue runs the CPU-intensive jobs of the core, such as erasure coding, on other goroutines.
package jobqueue

import (
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/server/mailbox"
)

// Queue runs jobs in parallel. Results arrive in any order.
type Queue struct {
	do      func(effect.Job) effect.Done
	jobs    *mailbox.Mailbox[effect.Job]
	results *mailbox.Mailbox[effect.Done]
	load    atomic.Int64
}

// New returns a queue that runs each job with do.
func New(do func(effect.Job) effect.Done) *Queue {
	return &Queue{do: do, jobs: mailbox.New[effect.Job](), results: mailbox.New[effect.Done]()}
}

// Put queues jobs. It never blocks; the caller limits Load.
func (q *Queue) Put(jobs []effect.Job) {
	if len(jobs) > 0 {
		q.load.Add(int64(len(jobs)))
		q.jobs.Put(len(jobs), jobs...)
	}
}

// Results receives the result of each job.
func (q *Queue) Results() *mailbox.Mailbox[effect.Done] { return q.results }

// Load returns the number of unfinished jobs.
func (q *Queue) Load() int { return int(q.load.Load()) }

// Run runs at most GOMAXPROCS jobs at a time, until stop is closed.
func (q *Queue) Run(stop <-chan struct{}) {
	slots := make(chan struct{}, runtime.GOMAXPROCS(0))
	var running sync.WaitGroup
	defer running.Wait()
	var jobs []effect.Job
	for {
		select {
		case <-q.jobs.Ready():
		case <-stop:
			return
		}
		jobs, _ = q.jobs.Take(jobs)
		for _, job := range jobs {
			select {
			case slots <- struct{}{}:
			case <-stop:
				return
			}
			running.Go(func() {
				done := q.do(job)
				q.load.Add(-1)
				q.results.Put(1, done)
				<-slots
			})
		}
	}
}
