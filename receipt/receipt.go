// Package receipt stores the signatures of f+1 replicas on the result of an update, and verifies them offline, even
// after the cluster's members and keys have changed.
//
// A receipt proves that the update with a given client and sequence number was executed at a position in the order,
// with a given result. It does not prove the payload, the time, or that the update is still in effect. It is
// trustworthy only while the signing keys stay secret. See docs/develop/receipts.md.
//
// To create a receipt, submit with client.Config.Receipts, pass the result to [Get], and store [Receipt.Encode]. To
// verify one, call [Read], and [Receipt.Verify] with a [Trust] from an independent source.
package receipt

import (
	"errors"
	"slices"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// Receipt is a result with its signatures. Do not trust any field until Verify succeeds.
type Receipt struct {
	Cluster [32]byte // the cluster's id
	Epoch   uint32   // epoch in which the update was ordered
	Ordinal uint64   // position in the total order
	Index   uint32   // position within the ordinal, from 1
	Client  [32]byte // the client's public key
	Seq     uint64   // the client's sequence number
	Result  []byte   // the application's result

	Signatures []client.Signature

	// Configuration and Changes link the verifier's Trust to the signing keys. The signatures do not cover them: they
	// may be omitted, and changes may be added in any order.
	Configuration *config.Cluster // contains the signing keys; may be nil
	Changes       []Change
}

// New returns the receipt for a result, without Changes. It fails unless the client had Config.Receipts set.
func New(r client.Result) (*Receipt, error) {
	s := r.Signed
	if s == nil {
		return nil, errors.New("receipt: the result has no signatures: set Receipts in the client's Config")
	}
	return &Receipt{Cluster: s.Cluster, Epoch: r.Epoch, Ordinal: r.Ordinal, Index: r.Index, Client: s.Client, Seq: r.Seq,
		Result: slices.Clone(r.Value), Signatures: slices.Clone(s.Signatures), Configuration: s.Configuration}, nil
}

// Change is the signed reconfiguration document that started an epoch. Its JSON form is that of the files in a
// replica's epochs directory. The zero Change is ignored.
type Change struct{ d *reconfig.Document }

// Epoch returns the epoch that the change starts.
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

// ReadChanges reads the changes in the epochs directory below dir, oldest first. dir is a replica's data directory or a
// copy. The result may be empty.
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
