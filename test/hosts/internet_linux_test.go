package hosts

import (
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/transport/emulate/wan"
)

// machine is a host with a replica, whose id is the machine's place in the list plus one.
type machine struct{ name, site, address string }

var machines = []machine{
	{"a1", "a", "192.0.2.11"},
	{"b1", "b", "198.51.100.11"},
	{"c1", "c", "203.0.113.11"},
	{"a2", "a", "192.0.2.12"},
}

// ways are the routers: one between each two sites, with an address at both.
var ways = []struct {
	name             string
	sites, addresses [2]string
}{
	{"ab", [2]string{"a", "b"}, [2]string{"192.0.2.1", "198.51.100.1"}},
	{"ac", [2]string{"a", "c"}, [2]string{"192.0.2.2", "203.0.113.1"}},
	{"bc", [2]string{"b", "c"}, [2]string{"198.51.100.2", "203.0.113.2"}},
}

// distance is how long a packet takes from one site to another.
const distance = 5 * time.Millisecond

// honest is what routers do that nobody has compromised.
var honest = conduct{link: wan.Link{Delay: distance}}

// internet is the machines and all that is between them.
type internet struct {
	hosts []*host  // by machines
	ab    *router  // between the sites a and b: the one that may be compromised
	flags []string // further flags of prime init
}

// connect makes the machines, and the ways between them. It skips the test where that is impossible.
func connect(t *testing.T) *internet {
	t.Helper()
	if lacking != "" {
		t.Skip(lacking)
	}
	n := &internet{}
	for _, site := range []string{"a", "b", "c"} {
		lan(t, site)
	}
	// The test's clients have an address at each switch, so their traffic passes no router.
	err := ip(nil, "address add 192.0.2.100/24 dev a", "address add 198.51.100.100/24 dev b",
		"address add 203.0.113.100/24 dev c")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range machines {
		h := newHost(t, m.name)
		h.plug(t, m.site, m.address)
		n.hosts = append(n.hosts, h)
	}
	for _, w := range ways {
		r := newRouter(t, w.name, w.sites, w.addresses)
		r.become(t, honest)
		if w.name == "ab" {
			n.ab = r
		}
		for end, site := range w.sites {
			route := fmt.Sprintf("route add %s via %s", network(w.addresses[1-end]), w.addresses[end])
			for i, m := range machines {
				if m.site == site {
					n.hosts[i].ip(t, route)
				}
			}
		}
	}
	return n
}
