package receipt

import (
	"bytes"
	"cmp"
	"encoding/json"
	"math"
	"slices"
	"sort"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/sys/textfile"
)

// epochRange is the epochs after one and up to another.
type epochRange struct{ after, upTo uint32 }

var allEpochs = epochRange{0, math.MaxUint32}

// rostersText is the JSON form of a Change without a document.
type rostersText struct {
	Annotations string `json:"annotations"`
}

// MarshalJSON implements json.Marshaler.
func (c Change) MarshalJSON() ([]byte, error) {
	switch {
	case c.d != nil:
		return c.d.EncodeAnnotated(c.annotations), nil
	case c.rosters != nil:
		return json.Marshal(rostersText{c.annotations(succession.MaxAnnotated)})
	}
	return []byte("null"), nil
}

// annotations returns the change's completion and its share of the rosters, in at most limit bytes.
func (c Change) annotations(limit int) string {
	if c.share == (epochRange{}) {
		return ""
	}
	var e succession.Evidence
	if c.d != nil {
		e.Changes = append(e.Changes, c.d)
	}
	if c.rosters != nil {
		chain := c.rosters.chain
		after := func(epoch uint32) int {
			return sort.Search(len(chain), func(i int) bool { return chain[i].Epoch > epoch })
		}
		e.Rosters = chain[after(c.share.after):after(c.share.upTo)]
	}
	return e.AnnotateText(nil, min(limit, succession.MaxAnnotated))
}

// UnmarshalJSON implements json.Unmarshaler. It checks no signature. null is the zero Change.
func (c *Change) UnmarshalJSON(text []byte) error {
	*c = Change{}
	if string(bytes.TrimSpace(text)) == "null" {
		return nil
	}
	var e succession.Evidence
	if err := readChange(&e, text); err != nil {
		return err
	}
	if len(e.Changes) > 0 {
		c.d = e.Changes[0]
	}
	c.share = allEpochs
	if len(e.Rosters) > 0 {
		c.rosters = &rosters{chain: normalized(e.Rosters)}
	}
	return nil
}

// readChange adds the JSON form of a Change to e.
func readChange(e *succession.Evidence, text []byte) error {
	d, err := reconfig.ParseDocument(text)
	if err == nil {
		return addChange(e, d, reconfig.Annotations(text))
	}
	var t rostersText
	if len(text) > reconfig.MaxDocument {
		return err
	}
	if other := textfile.JSON(text, &t); other != nil || t.Annotations == "" {
		return err
	}
	var only succession.Evidence
	err = only.ReadAnnotations(t.Annotations)
	e.Rosters = append(e.Rosters, only.Rosters...)
	return err
}

// addChange adds a document and its annotations to e.
func addChange(e *succession.Evidence, d *reconfig.Document, annotations string) error {
	one := succession.Evidence{Changes: []*reconfig.Document{d}}
	if err := one.ReadAnnotations(annotations); err != nil {
		return err
	}
	e.Changes, e.Rosters = append(e.Changes, one.Changes...), append(e.Rosters, one.Rosters...)
	return nil
}

// provesMembers reports whether the epoch of a change has rules under which added members count only with proof.
func provesMembers(d *reconfig.Document) bool { return feature.ProvenMembers.In(d.Change.Next.Rules) }

// assignShares gives each roster to the first change of its epoch or a later one, and the rest to the last change.
func assignShares(changes []Change) {
	var ascending []*Change
	for i := range changes {
		ascending = append(ascending, &changes[i])
	}
	slices.SortStableFunc(ascending, func(a, b *Change) int { return cmp.Compare(a.Epoch(), b.Epoch()) })
	var after uint32
	for i, c := range ascending {
		c.share, after = epochRange{after, c.Epoch()}, c.Epoch()
		if i == len(ascending)-1 {
			c.share.upTo = allEpochs.upTo
		}
	}
}
