package client

import (
	"crypto/ed25519"
	"fmt"
	"path/filepath"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/fsutil"
)

// NewKey returns a new private key for a client or follower. Unless the cluster admits any key, an operator must add
// its [PublicKey].
func NewKey() ed25519.PrivateKey {
	_, key, _ := ed25519.GenerateKey(nil) // the system's source of randomness does not fail
	return key
}

// CreateKey is like NewKey, but also writes the key to a new file with mode 0600, which [Load], follow.Load and the
// commands accept. It never replaces a file: if the file exists, the error wraps fs.ErrExist.
func CreateKey(file string) (ed25519.PrivateKey, error) {
	key := NewKey()
	err := config.WriteClientKey(file, key)
	if err == nil {
		err = fsutil.SyncFolder(filepath.Dir(file))
	}
	if err != nil {
		return nil, fmt.Errorf("client: cannot create the key file: %w", err)
	}
	return key, nil
}

// PublicKey returns the public half of a key, as in config.Cluster.Clients and app.Record.Client. Formatted with %x, it
// is the argument of prime change --add-client and --add-reader.
func PublicKey(key ed25519.PrivateKey) [32]byte { return [32]byte(key.Public().(ed25519.PublicKey)) }
