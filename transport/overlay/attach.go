package overlay

import (
	"crypto/ed25519"
	"fmt"
	"net"
	"strconv"

	"github.com/primebft/prime/internal/net/topology"
)

// attachPort is how far the port for replicas is above that for neighbours.
const attachPort = 100

// AttachAddress is where a node serves the replicas of its site: at the same host as its neighbours, 100 ports
// further.
func AttachAddress(n *topology.Node) (string, error) {
	host, port, err := net.SplitHostPort(n.Addresses[0])
	if err != nil {
		return "", err
	}
	p, err := strconv.Atoi(port)
	if err != nil || p+attachPort > 65535 {
		return "", fmt.Errorf("overlay: node %d listens at port %s: replicas attach %d ports above, so it must be at most %d",
			n.ID, port, attachPort, 65535-attachPort)
	}
	return net.JoinHostPort(host, strconv.Itoa(p+attachPort)), nil
}

// mostNodes is how many nodes a replica uses: one more than may fail.
const mostNodes = 2

// NodesFor are the nodes that a replica attaches to: two of its site, and not the same two for all if there are
// more.
func NodesFor(t *topology.Topology, replica int) ([]Attachment, error) {
	site := t.SiteOf(replica)
	if site == nil {
		return nil, fmt.Errorf("overlay: no site of the topology has replica %d", replica)
	}
	nodes := t.NodesOf(site.Name)
	if len(nodes) == 0 {
		return nil, fmt.Errorf("overlay: site %q of replica %d has no node", site.Name, replica)
	}
	var all []Attachment
	for i := range min(mostNodes, len(nodes)) {
		n := t.Node(nodes[(replica+i)%len(nodes)])
		at, err := AttachAddress(n)
		if err != nil {
			return nil, err
		}
		all = append(all, Attachment{"tcp", at, ed25519.PublicKey(n.PublicKey)})
	}
	return all, nil
}
