package reconfig

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/fsutil"
)

// Configuration is a cluster.toml as a client reads it. It may be from a later version.
type Configuration struct {
	Cluster config.Cluster
	// Unsupported is nil if this version supports all settings. Otherwise only those that clients need are valid in
	// Cluster, and its digest is not the cluster's.
	Unsupported error

	text []byte // if Unsupported is set
}

// clientSettings matches the fields that clients need. A later version that changes their meaning must change the
// protocol name in TLS.
var clientSettings = regexp.MustCompile(
	`^(|id|epoch|f|k|auth|clients(\[\d+\])?|limits(\.update_bytes)?|replica(\[\d+\](\.(id|(local_)?clients|public_key))?)?)$`)

// ParseTolerant is config.ParseCluster for clients. It ignores the protocol version, unknown settings, and the values
// of settings that clients do not need.
func ParseTolerant(file string, text []byte) (Configuration, error) {
	c, strict := config.ParseCluster(file, text)
	if strict == nil || len(c.Replicas) == 0 {
		return Configuration{Cluster: c}, strict
	}
	for _, err := range []error{strict, c.Validate()} { // the parser reports only a limited number of problems
		var needed []error
		for _, p := range config.Problems(err) {
			if p.File = file; clientSettings.MatchString(p.Field) {
				needed = append(needed, p)
			}
		}
		if len(needed) > 0 {
			return Configuration{}, errors.Join(needed...)
		}
	}
	return Configuration{c, fmt.Errorf("epoch %d needs a later version of Prime; upgrade this program: %w", c.Epoch,
		strict), text}, nil
}

// LoadTolerant is ParseTolerant for a file.
func LoadTolerant(file string) (config.Cluster, error) {
	c, strict := config.LoadCluster(file)
	if strict == nil || len(c.Replicas) == 0 {
		return c, strict
	}
	text, err := fsutil.ReadUpTo(file, maxCluster)
	if err != nil {
		return c, err
	}
	tolerated, err := ParseTolerant(file, text)
	return tolerated.Cluster, err
}

// Encode returns the file to save. It keeps unsupported settings, because a newer program may share the file.
func (c *Configuration) Encode() []byte {
	if c.Unsupported != nil {
		return bytes.Clone(c.text)
	}
	return c.Cluster.Encode()
}

// MaySubmit reports whether a cluster executes the updates of a key.
func MaySubmit(c *config.Cluster, key [32]byte) bool {
	if slices.ContainsFunc(c.Replicas, func(r config.Replica) bool { return bytes.Equal(r.PublicKey, key[:]) }) {
		return !c.NoReplicaUpdates
	}
	return c.AnyClient || slices.Contains(c.Clients, key)
}
