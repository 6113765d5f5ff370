package evidence

import (
	"crypto/sha256"
	"slices"
	"sync"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/proto/group"
)

// maxChanges is how many bytes of changes Fetch returns, so that a receipt or backup with them can be read.
const maxChanges = 48 << 20

// parser parses a document once, however many replicas send it. With 10,000 clients, that takes about 0.1 seconds.
type parser struct {
	mu     sync.Mutex
	parsed map[[32]byte]func() (*reconfig.Document, error)
}

func (p *parser) parse(text []byte) (*reconfig.Document, error) {
	sum := sha256.Sum256(text)
	p.mu.Lock()
	once := p.parsed[sum]
	if once == nil {
		once = sync.OnceValues(func() (*reconfig.Document, error) { return reconfig.ParseDocument(text) })
		p.parsed[sum] = once
	}
	p.mu.Unlock()
	return once()
}

// tally counts the replicas that show each change.
type tally struct {
	running succession.Roster
	after   uint32 // only the changes after this epoch are wanted
	epochs  map[uint32][]*variant
}

// variant is one text of a change. Texts of the same change differ in their signatures.
type variant struct {
	d            *reconfig.Document
	change, text [32]byte // digests
	size         int
	by           group.Set
}

// add counts the answer of a replica, which has at most one change for each epoch.
func (t *tally) add(id int, chain []*reconfig.Document) {
	for _, d := range chain {
		v := t.variantOf(d)
		if v.by = v.by.With(group.ID(id)); d.Completed() {
			v.d = d
		}
	}
}

func (t *tally) variantOf(d *reconfig.Document) *variant {
	all := t.epochs[d.Change.Epoch]
	if i := slices.IndexFunc(all, func(v *variant) bool { return v.d == d }); i >= 0 {
		return all[i]
	}
	text := d.Encode()
	fresh := &variant{d: d, change: d.Digest(), text: sha256.Sum256(text), size: len(text)}
	if i := slices.IndexFunc(all, func(v *variant) bool { return v.text == fresh.text }); i >= 0 {
		return all[i]
	}
	t.epochs[d.Change.Epoch] = append(all, fresh)
	return fresh
}

// of returns the change that began an epoch: the text that enough replicas show, or else all texts of the change that
// they show. A faulty replica can omit signatures, and one of these texts is from a correct replica.
func (t *tally) of(epoch uint32) []*variant {
	all := t.epochs[epoch]
	agreeing := func(digest func(*variant) [32]byte) []*variant {
		agreed, ok := succession.Agreed(t.running, func(id int) ([32]byte, bool) {
			if i := slices.IndexFunc(all, func(v *variant) bool { return v.by.Has(group.ID(id)) }); i >= 0 {
				return digest(all[i]), true
			}
			return [32]byte{}, false
		})
		return slices.DeleteFunc(slices.Clone(all), func(v *variant) bool { return !ok || digest(v) != agreed })
	}
	if one := agreeing(func(v *variant) [32]byte { return v.text }); len(one) > 0 {
		return one
	}
	return agreeing(func(v *variant) [32]byte { return v.change })
}

// agreed returns the changes that lead to the running epoch without a gap, and the epoch from which they lead.
func (t *tally) agreed() (changes []*reconfig.Document, from uint32) {
	size := 0
	for from = t.running.Epoch; from > t.after; from-- {
		variants := t.of(from)
		for _, v := range variants {
			size += v.size
		}
		if len(variants) == 0 || size > maxChanges {
			break
		}
		for _, v := range variants {
			changes = append(changes, v.d)
		}
	}
	slices.Reverse(changes)
	return changes, from
}
