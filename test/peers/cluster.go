package main

import (
	"cmp"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"

	"github.com/primebft/prime/internal/lab/procs"
	"github.com/primebft/prime/internal/sys/ports"
)

// cluster is the replicas of one engine, each in a process of its own.
type cluster struct {
	dir       string
	processes []*member
	router    *router // nil on loopback
}

// member is the connection to the process of one replica.
type member struct {
	*procs.Process
	id      int
	out     io.Closer
	orders  *gob.Encoder
	answers *gob.Decoder
	takes   bool
}

// start makes a cluster in a new folder and returns when updates can be submitted. change is called with the setup of
// each replica.
func (b *bench) start(ctx context.Context, name string, s setup, change func(*setup)) (*cluster, error) {
	s.Program, s.Prime = b.self, b.prime
	name, commit := splitRevision(name)
	if commit != "" {
		s.Program, s.Prime = filepath.Join(b.built[commit], "peers"), filepath.Join(b.built[commit], "prime")
	}
	e, err := engineNamed(name)
	if err != nil {
		return nil, err
	}
	within := ""
	if !s.Durable {
		within = memoryFolder()
	}
	dir, err := os.MkdirTemp(within, "peers-")
	if err != nil {
		return nil, err
	}
	c := &cluster{dir: dir}
	s.Engine, s.Dir = e.name, dir
	s.Addresses, err = s.WAN.Network.addresses(cmp.Or(s.Replicas, replicas))
	if err == nil && s.WAN.Network.emulated() {
		if s.WAN.Network.Regions != "" { // these links have no queues, and BBR's pacing would only delay a batch
			e.congestion = "cubic"
		}
		c.router, err = newRouter(s.WAN.Network, e.congestion)
	}
	if err == nil {
		err = e.prepare(s)
	}
	for id := 1; id <= s.size() && err == nil; id++ {
		s.ID = id
		own := s
		if change != nil {
			change(&own)
		}
		err = c.add(ctx, own)
	}
	for _, p := range c.processes {
		if err == nil {
			var a answer
			a, err = p.answer()
			p.takes = a.Takes
		}
	}
	if err != nil {
		c.close()
		return nil, fmt.Errorf("%s: %w", e.name, err)
	}
	return c, nil
}

// memoryFolder is where files are in memory, or "" on systems without such a place: there CometBFT's files are on the
// disk even if it is to keep nothing.
func memoryFolder() string {
	const linux = "/dev/shm"
	if info, err := os.Stat(linux); err == nil && info.IsDir() {
		return linux
	}
	return ""
}

// add starts one replica.
func (c *cluster) add(ctx context.Context, s setup) error {
	cmd := exec.CommandContext(ctx, s.Program, "replica")
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	out, childOut, err := os.Pipe() // unlike StdoutPipe, it keeps the last answer of a process that has ended
	if err != nil {
		return err
	}
	defer childOut.Close()
	cmd.Stdout = childOut
	p := &member{id: s.ID, out: out, orders: gob.NewEncoder(in), answers: gob.NewDecoder(out)}
	p.Process, err = c.spawn(cmd, s)
	if err != nil {
		return errors.Join(err, out.Close())
	}
	c.processes = append(c.processes, p)
	return p.orders.Encode(s)
}

// spawn starts a replica's process. On an emulated network it runs at its site, with its share of the CPUs.
func (c *cluster) spawn(cmd *exec.Cmd, s setup) (p *procs.Process, err error) {
	if c.router == nil {
		return procs.Spawn(cmd, nil)
	}
	cmd.Env = append(os.Environ(), fmt.Sprint("GOMAXPROCS=", (runtime.GOMAXPROCS(0)-1)/s.size()+1))
	err = c.router.sites[s.ID-1].do(func() (err error) {
		p, err = procs.Spawn(cmd, nil)
		return err
	})
	return p, err
}

func (p *member) close() {
	p.Kill()
	_ = p.out.Close()
}

// answer waits for the next one.
func (p *member) answer() (answer, error) {
	var a answer
	if err := p.answers.Decode(&a); err != nil {
		return a, fmt.Errorf("the process of a replica has ended: %w", err)
	}
	if a.Err != "" {
		return a, errors.New(a.Err)
	}
	return a, nil
}

// run puts a load on the cluster: outstanding updates for each replica, submitted where the engine's users do that.
func (c *cluster) run(outstanding int, l load) ([]done, error) {
	taking := 0
	for _, p := range c.processes {
		if p.takes {
			taking++
		}
	}
	if taking == 0 {
		return nil, errors.New("no replica takes updates")
	}
	for _, p := range c.processes {
		if l.Slots = 0; p.takes {
			l.Slots = outstanding * len(c.processes) / taking
		}
		if err := p.orders.Encode(order{Load: l}); err != nil {
			return nil, err
		}
	}
	return c.collect()
}

// collect waits for the result of each replica's load.
func (c *cluster) collect() ([]done, error) {
	var all []done
	var failures []error
	for _, p := range c.processes {
		a, err := p.answer()
		all, failures = append(all, a.Done), append(failures, err)
	}
	return all, errors.Join(failures...)
}

// compare waits until every replica has executed count updates. All of them must have executed the same, and no more.
func (c *cluster) compare(count uint64) error {
	for _, p := range c.processes {
		if err := p.orders.Encode(order{Count: count}); err != nil {
			return err
		}
	}
	var first answer
	for i, p := range c.processes {
		a, err := p.answer()
		switch {
		case err != nil:
			return err
		case a.Count != count:
			return fmt.Errorf("r%d has executed %d updates, and clients have submitted %d", p.id, a.Count, count)
		case i == 0:
			first = a
		case a.Sum != first.Sum:
			return fmt.Errorf("r%d has executed other updates than r%d, or in another order", p.id, c.processes[0].id)
		}
	}
	return nil
}

// close ends the processes and removes what they have written.
func (c *cluster) close() {
	for _, p := range c.processes {
		p.Signal(os.Kill)
	}
	for _, p := range c.processes {
		p.close()
	}
	if c.router != nil {
		c.router.close()
	}
	_ = os.RemoveAll(c.dir)
}

// freeAddresses are on loopback.
func freeAddresses(count int) (list []string, err error) {
	base, err := ports.Reserve(count)
	for i := range count {
		list = append(list, net.JoinHostPort("127.0.0.1", strconv.Itoa(base+i)))
	}
	return list, err
}
