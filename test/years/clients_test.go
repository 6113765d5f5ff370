package years

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
)

const (
	clients  = 8
	writers  = 8                      // of each client, with one update each under way
	pace     = 250 * time.Millisecond // from one update of a writer to the next, at least
	resultIn = 30 * time.Second       // after which a client asks again under the same number
)

// load is clients that submit one update after the other, through different replicas.
type load struct {
	w       *world
	stop    context.CancelFunc
	running sync.WaitGroup

	mu    sync.Mutex
	done  uint64    // updates acknowledged
	last  time.Time // when the last was
	pause time.Duration
	when  time.Duration // since the beginning of the trial: when the longest pause ended
	again uint64        // updates that were asked for again because their outcome was unknown
}

func newLoad(w *world) *load {
	w.t.Helper()
	cluster, err := config.LoadCluster(filepath.Join(w.dir, config.ClusterFile))
	if err != nil {
		w.t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	l := &load{w: w, stop: stop, last: time.Now()}
	w.t.Cleanup(l.end)
	key, err := config.ReadKey(filepath.Join(w.dir, config.ClientKeyFile))
	if err != nil {
		w.t.Fatal(err)
	}
	for i := range clients {
		cfg := client.FromCluster(cluster, key)
		cfg.Timeout, cfg.Home = resultIn, i%len(cluster.Replicas)+1
		dialing, cancel := context.WithTimeout(ctx, patience)
		c, err := client.Dial(dialing, cfg)
		cancel()
		if err != nil {
			w.t.Fatal(err)
		}
		w.t.Cleanup(func() { l.end(); _ = c.Close() })
		for j := range writers {
			l.running.Go(func() { l.submitAll(ctx, c, fmt.Sprint("client-", i+1, "-", j+1)) })
		}
	}
	return l
}

// submitAll submits until ctx ends; what is under way then still gets its result.
func (l *load) submitAll(ctx context.Context, c *client.Client, name string) {
	next := time.NewTicker(pace)
	defer next.Stop()
	for n := uint64(1); ctx.Err() == nil; n++ {
		u := update{name, n}
		said, err := l.submit(c, u)
		switch {
		case err == nil:
			l.w.stream.acknowledge(u, said)
			l.count()
		case errors.Is(err, client.ErrSessionExpired):
			l.w.stream.giveUp(u)
		default:
			l.w.stream.giveUp(u)
			l.w.wrong("update %d of %s: %v", n, name, err)
			return
		}
		<-next.C
	}
}

// submit submits an update until its outcome is known.
func (l *load) submit(c *client.Client, u update) (app.Position, error) {
	number := uint64(0)
	for end := time.Now().Add(2 * patience); ; {
		ask := func() (*client.Pending, error) {
			return c.SubmitAsync(context.Background(), u.payload())
		}
		if number != 0 {
			ask = func() (*client.Pending, error) { return c.Resume(context.Background(), number, u.payload()) }
		}
		var r client.Result
		p, err := ask()
		if err == nil {
			r, err = p.Result()
		}
		var unknown *client.OutcomeUnknownError
		switch {
		case err == nil:
			return app.Position{Ordinal: r.Ordinal, Index: r.Index}, nil
		case errors.Is(err, client.ErrResultLost):
			return app.Position{}, nil
		case time.Now().After(end):
			return app.Position{}, err
		case errors.As(err, &unknown) && !errors.Is(err, client.ErrResultsDiffer):
			number = unknown.Seq
			l.mu.Lock()
			l.again++
			l.mu.Unlock()
		case !errors.Is(err, client.ErrOverloaded):
			return app.Position{}, err
		}
	}
}

// count notes an acknowledgement.
func (l *load) count() {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if pause := now.Sub(l.last); pause > l.pause {
		l.pause, l.when = pause, now.Sub(l.w.begun)
	}
	l.done++
	l.last = now
}

func (l *load) acknowledged() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.done
}

// end lets the clients have their last results.
func (l *load) end() {
	l.stop()
	l.running.Wait()
}

// proceed waits until clients have so many more results.
func (w *world) proceed(updates uint64) {
	w.t.Helper()
	before := w.load.acknowledged()
	w.until(patience, fmt.Sprintf("%d more updates are acknowledged", updates), func() string {
		if now := w.load.acknowledged(); now < before+updates {
			return fmt.Sprintf("there are %d", now-before)
		}
		return ""
	})
}
