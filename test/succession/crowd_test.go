package succession

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/api"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/dialcount"
	"github.com/primebft/prime/internal/lab/outcomecheck"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vnet"
	"github.com/primebft/prime/manage"
)

// crowd is listed clients or followers with their own keys and cluster files, whose connections are counted.
type crowd struct {
	*deployment
	dials   *dialcount.Network
	callers []outcomecheck.Caller
	files   []string
	perPort int // connections of a party to one replica
}

func withCrowd(t *testing.T, size int, join func(*crowd, string, int) api.Conn, test func(*crowd)) {
	deployOn(t, equipment{sites: true}, 4, func(c *config.Cluster) {
		for i := range size {
			c.Clients = append(c.Clients, client.PublicKey(testcluster.Key(i)))
		}
		c.Readers = c.Clients
	}, func(d *deployment) {
		c := &crowd{deployment: d, dials: dialcount.New(d.network)}
		defer vnet.Use(c.dials)()
		c.dials.Run(func() {
			for i := range size {
				file := d.clusterFile("party", d.first)
				c.files = append(c.files, file)
				c.callers = append(c.callers, outcomecheck.Caller{Name: file, Key: client.PublicKey(testcluster.Key(i)),
					Conn: join(c, file, i)})
			}
		})
		c.during("start", func() {})
		if opened := c.dials.Take(); opened[d.servers[0].listed.ClientAddress] < size {
			t.Fatalf("%d parties have started with these connections: %v", size, opened)
		}
		test(c)
		d.must(d.outcomes.Check())
	})
}

func (c *crowd) newClient(file string, index int) api.Conn {
	c.perPort = 1
	return testcluster.Dial(c.t, c.clientConfig(file, testcluster.Key(index))).Conn()
}

func (c *crowd) newFollower(file string, index int) api.Conn {
	c.perPort = 2 // it submits through a client
	f := c.startFollower(file, testcluster.Key(index))
	c.t.Cleanup(func() { _ = f.Close() })
	return f.Conn()
}

// during has the parties call in turn, 100 times a second, until each has called after the procedure. No call may fail
// or take over 2 s, and each party must then have saved the new epoch.
func (c *crowd) during(name string, procedure func()) {
	const turn = 10 * time.Millisecond
	var done atomic.Bool
	var calling sync.WaitGroup
	slowest := make([]time.Duration, len(c.callers))
	c.dials.Run(func() {
		for i, by := range c.callers {
			calling.Go(func() {
				pause := time.Duration(i) * turn
				for last := false; !last && !c.t.Failed(); pause = time.Duration(len(c.callers)) * turn {
					vtime.Elapse(pause)
					last = done.Load()
					slowest[i] = max(slowest[i], c.call(by))
				}
			})
		}
	})
	func() {
		defer calling.Wait()
		defer done.Store(true)
		vtime.Elapse(10 * turn)
		procedure()
	}()
	vtime.Elapse(5 * time.Second) // for late connections
	for i, file := range c.files {
		saved := c.epoch == 1 || bytes.Contains(c.disk.Bytes(file), fmt.Appendf(nil, "\nepoch = %d", c.epoch)) // no parsing
		if !saved || slowest[i] > 2*time.Second {
			c.t.Fatalf("%s: party %d has saved epoch %d of %d, and waited %v", name, i, c.savedEpoch(file), c.epoch,
				slowest[i])
		}
	}
	c.t.Logf("%s: the slowest update and read took %v", name, slices.Max(slowest))
}

// call submits an update and reads, and returns how long both took.
func (c *crowd) call(by outcomecheck.Caller) time.Duration {
	began := time.Now()
	if u := c.outcomes.Submit(c.context(), by, fmt.Append(nil, by.Name, began)); u.Verdict != outcomecheck.Executed {
		c.t.Errorf("an update has failed: %v", u)
	}
	if a, err := by.Conn.Query(c.context(), []byte(countQuery)); err != nil || binary.BigEndian.Uint64(a.Value) == 0 {
		c.t.Errorf("a query has returned %x: %v", a.Value, err)
	}
	return time.Since(began)
}

// cross runs a procedure under load. Each party may open one connection, to the given address.
func (c *crowd) cross(name, address string, procedure func()) {
	c.during(name, procedure)
	for to, opened := range c.dials.Take() {
		c.t.Logf("%s: %d connections to %s", name, opened, to)
		if to != address || opened > c.perPort*len(c.callers) {
			c.t.Errorf("%s: %d parties have opened %d connections to %s", name, len(c.callers), opened, to)
		}
	}
}

func (c *crowd) changeSetting() {
	c.cross("a setting", "", func() { c.change(c.manager, settingChange(fmt.Sprint("limits.sessions=", 20000+c.epoch))) })
}

// rotateKey is prime recover. The replica reaches its peers only after the parties have replaced the connections that
// its restart has ended, so that these are counted separately.
func (c *crowd) rotateKey() {
	s := c.servers[2]
	c.cross("a restart", s.listed.ClientAddress, func() {
		s.stop()
		c.must(prime.Forget(c.load(s), "rejuvenation"))
		c.network.split(partition{cut: []site{s.site()}, open: []site{""}})
		c.start(s)
	})
	c.cross("a key rotation", s.listed.ClientAddress, func() {
		c.network.split(partition{})
		c.epoch++
		c.settle()
	})
}

// changeEverything makes the other changes that need no connection, and moves a replica.
func (c *crowd) changeEverything() {
	c.changeSetting()
	c.cross("a new client", "", func() {
		c.change(c.manager, manage.Change{Edits: config.Edits{AddClients: keyList("new"), AddReaders: keyList("new")}})
	})
	c.cross("two changes in a row", "", func() {
		c.change(c.manager, settingChange("limits.update_bytes=32768"))
		c.change(c.manager, settingChange("auth=replica"))
	})
	c.cross("a replica that is two epochs behind", "", func() {
		c.network.split(partition{cut: []site{c.servers[3].site()}, open: []site{""}})
		c.changeWithout(4)
		c.changeWithout(4)
		vtime.Elapse(time.Second)
		c.network.split(partition{})
		c.settle()
	})
	c.rotateKey()
	moved, err := testcluster.Addresses(2)
	c.must(err)
	c.cross("a new address", moved.ClientAddress, func() {
		c.change(c.manager, settingChange("r2.clients="+moved.ClientAddress))
	})
	c.cross("a setting while a replica is down", "", func() {
		c.servers[3].stop()
		c.changeWithout(4)
	})
	revoked := c.callers[0]
	c.callers, c.files = c.callers[1:], c.files[1:]
	c.during("a revocation", func() {
		_, err := c.manager.Reconfigure(c.context(),
			manage.Change{Edits: config.Edits{RemoveClients: [][32]byte{revoked.Key}}, Absent: []int{4}}, c.operator)
		c.must(err)
		c.epoch++
		if a, err := revoked.Conn.Query(c.context(), []byte(countQuery)); !errors.Is(err, api.ErrNotReader) &&
			!errors.Is(err, client.ErrNotAdmitted) {
			c.t.Errorf("the query of a revoked key has returned %x: %v", a.Value, err)
		}
	})
}

// changeWithout changes a setting without the vote of a replica.
func (c *crowd) changeWithout(id int) {
	change := settingChange(fmt.Sprint("limits.sessions=", 20000+c.epoch))
	change.Absent = []int{id}
	_, err := c.manager.Reconfigure(c.context(), change, c.operator)
	c.must(err)
	c.epoch++
}

//make:test-long
//make:test-virtual 2
func TestClientsKeepTheirConnections(t *testing.T) {
	for size, test := range map[int]func(*crowd){
		2:    (*crowd).changeSetting,
		100:  (*crowd).changeEverything,
		1000: func(c *crowd) { c.changeSetting(); c.rotateKey() },
	} {
		t.Run(fmt.Sprint(size), func(t *testing.T) { withCrowd(t, size, (*crowd).newClient, test) })
	}
}

//make:test-long
//make:test-virtual 1
func TestFollowersKeepTheirConnections(t *testing.T) {
	for size, test := range map[int]func(*crowd){1: (*crowd).changeSetting, 10: (*crowd).changeEverything} {
		t.Run(fmt.Sprint(size), func(t *testing.T) { withCrowd(t, size, (*crowd).newFollower, test) })
	}
}
