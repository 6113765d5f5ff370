// Package receipt keeps what f+1 replicas have signed about an update, and checks it without the cluster: years later,
// and after members and keys have changed.
//
// A receipt shows that an update, named by its client and number, was executed at a place of the order, and with which
// result. It does not show the update's payload, a time, or that the update still has an effect. It is as good as the
// keys that signed it are secret, for as long as somebody believes it. docs/develop/receipts.md has the argument.
//
// A client with Config.Receipts gets results of which New makes receipts. Fetch adds the changes of the cluster, and
// Encode makes the file. Whoever is shown one calls Read, and Verify with a Trust of his own.
package receipt

import (
	"errors"
	"slices"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// Receipt is a result with its signatures. Nothing in it is to be believed before Verify.
type Receipt struct {
	Cluster [32]byte // the cluster's id
	Epoch   uint32   // in which the update was ordered
	Ordinal uint64   // its place in the total order …
	Index   uint32   // … and inside the ordinal, from 1
	Client  [32]byte // public key of its client
	Seq     uint64   // the client's number for it
	Result  []byte   // what the application returned

	Signatures []client.Signature

	// Configuration and Changes lead a verifier from what he trusts to the keys that signed. Nobody signs which of them
	// are here: they may be left out, and more changes may be added, in any order.
	Configuration *config.Cluster // with these keys; may be nil
	Changes       []Change
}

// New is the receipt of a result, without changes. It fails if the client had no Config.Receipts.
func New(r client.Result) (*Receipt, error) {
	s := r.Signed
	if s == nil {
		return nil, errors.New("receipt: the result has no signatures: set Receipts in the client's Config")
	}
	return &Receipt{Cluster: s.Cluster, Epoch: r.Epoch, Ordinal: r.Ordinal, Index: r.Index, Client: s.Client, Seq: r.Seq,
		Result: slices.Clone(r.Value), Signatures: slices.Clone(s.Signatures), Configuration: s.Configuration}, nil
}

// Change is the document by which an epoch of a cluster has begun, with the signatures of who wanted it. Its JSON is
// that of the files in the folder epochs of a replica. The zero Change is ignored.
type Change struct{ d *reconfig.Document }

// Epoch is the epoch that the change begins.
func (c Change) Epoch() uint32 {
	if c.d == nil {
		return 0
	}
	return c.d.Change.Epoch
}

// MarshalJSON implements json.Marshaler.
func (c Change) MarshalJSON() ([]byte, error) {
	if c.d == nil {
		return []byte("null"), nil
	}
	return c.d.Encode(), nil
}

// UnmarshalJSON implements json.Unmarshaler. It checks no signature.
func (c *Change) UnmarshalJSON(text []byte) (err error) {
	c.d, err = reconfig.ParseDocument(text)
	return err
}

// ReadChanges reads the changes in the folder epochs of dir, the oldest first: dir is a replica's folder, or has a copy
// of that one. There may be none.
func ReadChanges(dir string) ([]Change, error) {
	chain, err := reconfig.OpenChain(dir)
	if err != nil {
		return nil, err
	}
	var all []Change
	for _, d := range chain.After(0) {
		all = append(all, Change{d})
	}
	return all, nil
}

// documents are those of the changes that have one.
func documents(changes []Change) (all []*reconfig.Document) {
	for _, c := range changes {
		if c.d != nil {
			all = append(all, c.d)
		}
	}
	return all
}
