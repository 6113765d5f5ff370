package receipt

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"slices"
	"sync"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/choice"
)

// mostFetched is how many bytes of changes Fetch returns, so that a receipt with them can be read.
const mostFetched = MaxSize / 2

// Fetch asks the replicas of c for the reconfigurations that led to c, and returns those on which f+1 agree, oldest
// first. They are the same for all receipts of that epoch. For the first epoch, it returns nil without contacting a
// replica.
//
// It returns when it has all changes, when all replicas have responded or failed, about two seconds after a quorum has
// responded, or when ctx ends. If early changes are missing, it returns the later ones with an error: replicas drop
// their oldest changes, and lack those from before they joined.
func Fetch(ctx context.Context, c config.Cluster) ([]Change, error) {
	if c.Epoch <= 1 {
		return nil, nil
	}
	g, err := c.Group()
	if err != nil {
		return nil, err
	}
	_, own, err := ed25519.GenerateKey(nil) // anybody may ask
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var mu sync.Mutex
	t := told{enough: g.OneCorrect(), epochs: map[uint32][]*telling{}}
	quorum := choice.AtLeast(g.Quorum(), func(responded bool) bool { return responded })
	choice.All(ctx, operator.Names(c.Replicas), quorum, func(ctx context.Context, i int) bool {
		chain := ask(ctx, c.Replicas[i], own)
		mu.Lock()
		defer mu.Unlock()
		if t.hear(chain); t.settled(c.Epoch) {
			cancel()
		}
		return len(chain) > 0
	})
	changes, lacking := t.upTo(c.Epoch)
	if lacking > 1 {
		err = fmt.Errorf("the changes up to epoch %d are missing: fewer than %d replicas report them, or there are too many",
			lacking, t.enough)
	}
	return changes, err
}

// ask is the changes that a replica tells; none if it does not answer.
func ask(ctx context.Context, r config.Replica, own ed25519.PrivateKey) []*reconfig.Document {
	conn, err := operator.Dial(ctx, r.ClientAddress, r.PublicKey, own)
	if err != nil {
		return nil
	}
	defer conn.Close()
	chain, _ := conn.Chain(ctx, 0) // others may tell them
	return chain
}

// told is what replicas have said of the changes.
type told struct {
	enough  int
	replica group.ID // the last one that was heard, in the order of answers
	epochs  map[uint32][]*telling
}

// telling is one text of a change. Texts of the same change differ in their signatures.
type telling struct {
	d            *reconfig.Document
	change, text [32]byte // digests
	size         int
	by           group.Set
}

// hear adds the answer of one more replica.
func (t *told) hear(chain []*reconfig.Document) {
	t.replica++
	for _, d := range chain {
		text, epoch := d.Encode(), d.Change.Epoch
		sum := sha256.Sum256(text)
		i := slices.IndexFunc(t.epochs[epoch], func(x *telling) bool { return x.text == sum })
		if i < 0 {
			i = len(t.epochs[epoch])
			t.epochs[epoch] = append(t.epochs[epoch], &telling{d: d, change: d.Digest(), text: sum, size: len(text)})
		}
		x := t.epochs[epoch][i]
		x.by = x.by.With(t.replica)
	}
}

// of is the change that began an epoch: the one text that enough replicas tell, or else all texts of the change that
// they do. A liar can leave signatures out, and one of these texts is a correct replica's.
func (t *told) of(epoch uint32) (texts []*telling) {
	all := t.epochs[epoch]
	for _, x := range all {
		if x.by.Len() >= t.enough {
			return []*telling{x}
		}
		var by group.Set
		for _, other := range all {
			if other.change == x.change {
				by = by.Union(other.by)
			}
		}
		if by.Len() >= t.enough {
			texts = append(texts, x)
		}
	}
	return texts
}

// settled reports whether all changes up to an epoch are known.
func (t *told) settled(epoch uint32) bool {
	for epoch > 1 && len(t.of(epoch)) > 0 {
		epoch--
	}
	return epoch <= 1
}

// upTo is the changes that lead to an epoch without a gap, and the epoch with which they begin.
func (t *told) upTo(epoch uint32) (changes []Change, from uint32) {
	for size := 0; epoch > 1; epoch-- {
		texts := t.of(epoch)
		for _, x := range texts {
			size += x.size
		}
		if len(texts) == 0 || size > mostFetched {
			break
		}
		for _, x := range texts {
			changes = append(changes, Change{x.d})
		}
	}
	slices.Reverse(changes)
	return changes, epoch
}
