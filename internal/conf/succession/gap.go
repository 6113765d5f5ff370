package succession

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

const (
	// gapPatience is how long the replicas beyond a quorum get to provide the epochs of one gap. It is a total, so that
	// a Byzantine replica cannot cause that delay for each epoch. Without a quorum, the limit is searchTime.
	gapPatience = 10 * time.Second
	gapPause    = 2 * time.Second // between attempts
)

// gap is the state of fetching the epochs between two that a party has entered.
type gap struct {
	after   uint32        // the earlier of the two
	waited  time.Duration // for further answers, after more than f replicas had answered
	fetched uint32
}

// offer is one member's answer about a past epoch.
type offer struct {
	next     uint32          // the first later epoch that the member may have
	cluster  *config.Cluster // nil if it lacks the epoch
	sum      string          // of the cluster's text, because Cluster.Digest omits the addresses
	document [32]byte        // digest of the document that contained the cluster, if any
	named    [32]byte        // the digest in the member's roster, if any
	failed   bool            // the member returned an error instead of a document
}

// fetch makes one attempt to get an epoch's configuration from the members of the anchor of s. It also returns the
// epoch to fetch next, which is at most end, and unchanged if the attempt must be repeated.
func (g *gap) fetch(ctx context.Context, s Search, epoch, end uint32) (c *config.Cluster, next uint32) {
	c, offers := g.collect(ctx, s, epoch)
	if c != nil {
		g.fetched++
		return c, epoch + 1
	}
	next, lacking := end, 0
	for _, o := range offers {
		next = min(next, o.next)
		if o.cluster == nil && !o.failed { // an offered one may be confirmed when new replicas have copied the rosters
			lacking++
		}
	}
	switch {
	case len(offers) <= s.Anchor.F: // the party itself may be disconnected
		sleep(ctx, mostPause)
	case lacking == len(s.Anchor.Replicas), len(offers) >= s.quorum() && g.waited >= gapPatience, g.waited >= searchTime:
		return nil, next
	default:
		began := time.Now()
		sleep(ctx, gapPause)
		g.waited += time.Since(began)
	}
	return nil, epoch
}

// collect asks all members at once, until their offers confirm a configuration.
func (g *gap) collect(ctx context.Context, s Search, epoch uint32) (c *config.Cluster, offers []offer) {
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers, began := make(chan *offer, len(s.Anchor.Replicas)), time.Now()
	for _, r := range s.Anchor.Replicas {
		asking.Go(func() { answers <- s.offerOf(ctx, r, epoch) })
	}
	for left := cap(answers); left > 0 && c == nil; left-- {
		since := time.Now()
		o := <-answers
		if len(offers) > s.Anchor.F {
			g.waited += time.Since(since)
		}
		if o == nil {
			continue
		}
		offers = append(offers, *o)
		c = confirmed(offers, s.Anchor.F)
		if len(offers) == s.quorum() {
			timeout := time.AfterFunc(max(gapPatience-g.waited, fallbackDelay+time.Since(began)), cancel)
			defer timeout.Stop()
		}
	}
	return c, offers
}

// confirmed returns a configuration that more than f members have returned or named in their rosters, or nil.
func confirmed(offers []offer, f int) *config.Cluster {
	for _, o := range offers {
		support := 0
		for _, other := range offers {
			if other.sum == o.sum || other.named == o.document && o.document != [32]byte{} {
				support++
			}
		}
		if o.cluster != nil && support > f {
			return o.cluster
		}
	}
	return nil
}

// offerOf returns nil if the member does not answer.
func (s Search) offerOf(ctx context.Context, r config.Replica, epoch uint32) *offer {
	c, err := s.dialMember(ctx, r)
	if err != nil {
		return nil
	}
	defer c.Close()
	ctx, cancel := s.forAnswer(ctx)
	defer cancel()
	o := &offer{next: epoch + 1}
	documents, err := c.Next(ctx, epoch-1)
	switch {
	case err != nil: // the document may have settings of a later version
		o.failed = true
		text, _ := c.Configuration(ctx, epoch) // an empty text is invalid
		later, err := reconfig.ParseTolerant(config.ClusterFile, []byte(text))
		if err == nil && later.Cluster.Epoch == epoch {
			o.cluster, o.sum = &later.Cluster, textSum(text)
		}
	case len(documents) == 0:
		o.next = math.MaxUint32
	case documents[0].Change.Epoch == epoch:
		o.cluster, o.document = &documents[0].Change.Next, documents[0].Digest()
		o.sum = textSum(string(o.cluster.EncodeSigned()))
	default:
		o.next = max(o.next, documents[0].Change.Epoch)
	}
	stored, err := c.StoredRosters(ctx, epoch, epoch, nil)
	if err != nil && o.failed {
		return nil
	}
	roster, _ := stored.rosterOf(epoch)
	o.named = roster.Change
	return o
}
