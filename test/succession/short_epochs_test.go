package succession

import (
	"testing"
	"time"

	verifier "github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/sim/vtime"
)

// New members fetch a forced change before it is completed. They must get its completion, and sign rosters, even if
// no epoch lasts until their first periodic request. Otherwise their keys are rotated away, and a gap remains.
func TestNewMembersSignInShortEpochs(t *testing.T) {
	deploy(t, 4, defaultSettings, func(d *deployment) {
		d.signedResult(d.clusterFile("client", d.first)) // survivors need a state
		(&secureYear{deployment: d}).force()
		d.rotate(d.servers[1])
		vtime.Elapse(2500 * time.Millisecond)
		store, err := verifier.OpenStore(d.servers[0].dir, d.approved.ID)
		d.must(err)
		roster, _ := store.At(d.epoch)
		for _, s := range d.servers[2:] {
			if !roster.SignedBy(s.listed.PublicKey) {
				d.t.Errorf("r%d has not signed the roster of epoch %d", s.listed.ID, d.epoch)
			}
		}
	})
}
