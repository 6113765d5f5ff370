package succession

import (
	"crypto/sha256"
	"fmt"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// maxInlineKeys is how many clients and readers a statement lists. Correct replicas of all versions must make equal
// statements, so it must never change.
const maxInlineKeys = 256

// Statement is a replica's description of the newest epoch that it knows to have begun. The JSON names are part of the
// operator protocol.
type Statement struct {
	Epoch    uint32 `json:"epoch"`
	Settings string `json:"settings"` // the cluster.toml, without clients and readers if these exceed maxInlineKeys
	Sum      string `json:"sha256"`   // of the whole cluster.toml, in hexadecimal
	Submits  bool   `json:"submits"`  // the requester's key may submit updates
	Kind     Kind   `json:"kind"`
	Rollback uint64 `json:"rollback"`
	Before   string `json:"before"` // digest of the preceding configuration, in hexadecimal; empty if Kind is Unknown
	// Pending marks a forced reconfiguration that has neither a completion nor a quorum. Operators may still abandon it.
	Pending bool `json:"pending,omitempty"`
}

// StatementOf returns the statement about a configuration, without Submits, and the whole text. began is the change
// that led to the configuration, or nil if that is not known.
func StatementOf(c config.Cluster, began *reconfig.Document) (s Statement, text string) {
	text = string(c.EncodeSigned())
	s = Statement{Epoch: c.Epoch, Settings: text, Sum: textSum(text)}
	if len(c.Clients)+len(c.Readers) > maxInlineKeys {
		c.Clients, c.Readers = nil, nil
		s.Settings = string(c.EncodeSigned())
	}
	if began != nil {
		r := RosterAfter(began)
		s.Kind, s.Rollback, s.Before = r.Kind, r.Rollback, fmt.Sprintf("%x", began.Change.Before)
	}
	return s, text
}

func textSum(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }

// Found is an epoch that has begun.
type Found struct {
	// Configuration lacks the lists of clients and readers if Partial is set; see [Search.Complete].
	reconfig.Configuration
	Partial bool

	statement Statement
	operators *reconfig.Operators // nil unless a confirmed document names them
}

// foundBy returns the epoch that a confirmed document began.
func foundBy(d *reconfig.Document) *Found {
	s, _ := StatementOf(d.Change.Next, d)
	f := &Found{Configuration: reconfig.Configuration{Cluster: d.Change.Next}, statement: s}
	if len(d.Change.Operators.Keys) > 0 {
		f.operators = &d.Change.Operators
	}
	return f
}

// parse returns the epoch that a confirmed statement describes. It takes the lists from the anchor if they are equal.
func (s Statement) parse(anchor *config.Cluster) (*Found, error) {
	c, err := reconfig.ParseTolerant("the replicas' "+config.ClusterFile, []byte(s.Settings))
	if err != nil {
		return nil, err
	}
	if c.Cluster.Epoch != s.Epoch {
		return nil, fmt.Errorf("the replicas report epoch %d with the configuration of epoch %d", s.Epoch, c.Cluster.Epoch)
	}
	f := &Found{Configuration: c, Partial: textSum(s.Settings) != s.Sum, statement: s}
	c.Cluster.Clients, c.Cluster.Readers = anchor.Clients, anchor.Readers
	if f.Partial && c.Unsupported == nil && textSum(string(c.Cluster.EncodeSigned())) == s.Sum {
		f.Configuration, f.Partial = c, false
	}
	return f, nil
}

// contradicts reports whether a roster describes the same epoch differently, as far as the known settings show.
func (f *Found) contradicts(r Roster) bool {
	own := RosterOf(&f.Cluster)
	if own.Kind, own.Rollback, own.Change = r.Kind, r.Rollback, r.Change; f.Partial || f.Unsupported != nil {
		own.Config, own.ApplicationVersion = r.Config, r.ApplicationVersion
	}
	return own.Epoch == r.Epoch && !own.Equal(r)
}

// Submits reports whether the key with which the epoch was found may submit updates in it.
func (f *Found) Submits(own [32]byte) bool {
	if f.Partial {
		return f.statement.Submits
	}
	return reconfig.MaySubmit(&f.Cluster, own)
}

// onlyRotatedSince reports whether operators have certainly made no change since an earlier epoch.
func (f *Found) onlyRotatedSince(earlier *config.Cluster) bool {
	return f.Cluster.Epoch == earlier.Epoch+1 && f.statement.Kind == Rotation ||
		f.Cluster.RotatedFrom == reconfig.SeriesOf(earlier)
}
