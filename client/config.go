package client

import (
	"cmp"
	"crypto"
	"crypto/ed25519"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/addressbook"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/sys/choice"
	"github.com/primebft/prime/internal/sys/defaultlog"
)

// Config configures a client. [FromCluster] and [Load] derive it from a cluster's configuration. A zero number or
// duration selects the default in parentheses. Those of Retry and Timeout grow with [Client.RoundTrip], so leave
// them unset between distant sites.
//
// A new epoch replaces Epoch, F, Replicas and SignedUpdates. UpdateBytes and Window follow the cluster's limits, unless
// the program has set other values. Those are reduced only while a lower limit of the cluster requires it.
type Config struct {
	Cluster  [32]byte  // cluster ID
	Epoch    uint32    // epoch of this configuration; 0 accepts any, and does not follow reconfigurations
	F        int       // number of Byzantine replicas tolerated; a result needs F+1 equal replies
	Replicas []Replica // all replicas; at least F+1
	Key      crypto.Signer

	SignedUpdates bool // sign each update, as auth = "client" requires
	SignedReplies bool // require signed replies instead of relying on authenticated connections
	Receipts      bool // require signed replies, and keep the signatures in Result.Signed
	// Quiet is for a program that follows the cluster, sees its own updates there, and then cancels their contexts.
	// Replicas send a result only when the client retries.
	Quiet bool

	UpdateBytes int           // largest payload (1 MiB); FromCluster sets the cluster's limit, 64 KiB in a new one
	Window      int           // sequence numbers that a session remembers (1024)
	Home        int           // ID of the replica to try first, unless it fails or is much slower (derived from the key)
	Retry       time.Duration // wait before trying another replica (derived from observed latency, at most 2 s)
	Timeout     time.Duration // limit for an update whose context has no deadline (30 s)
	Dial        time.Duration // limit for one connection attempt (5 s)
	KeepAlive   time.Duration // interval of pings on an idle connection (5 s)
	BackoffMin  time.Duration // first pause before reconnecting (50 ms)
	BackoffMax  time.Duration // longest pause before reconnecting (2 s)
	BufferBytes int           // total payload of pending updates; further ones wait (16 MiB)

	// ClusterFile, which Load sets, is replaced atomically after each reconfiguration, so that the next start finds the
	// cluster. It never returns to an earlier epoch, and several processes may share it. Close waits up to 2 s for it
	// to be saved. It keeps the client's own addresses for the replicas, such as forwarded ports, and the settings and
	// protocol versions of later releases, which Load ignores but config.LoadCluster and followers refuse.
	//
	// The client logs a warning and continues without saving if the file cannot be written, is damaged, describes
	// another cluster, or is beside a node.toml, operators.toml or topology.toml.
	//
	// Empty means that nothing is saved. Use that if the file is also the trust anchor for receipts, which should not
	// advance on the reports of replicas.
	ClusterFile string
	// OnChange, if not nil, is called with each new configuration, in order, when ClusterFile has that epoch or a later
	// one. The client fetches the epochs that it has missed in the background. It omits those that the replicas no
	// longer provide, or that are still missing 2 s after Close was called. The epoch stays the same when the original
	// replaces a configuration that an older client has saved. Settings of a later version are missing from the
	// argument, but not from ClusterFile. Only Close waits for OnChange, which therefore must not call it.
	// The argument has the addresses that the cluster announces; behind forwarded ports, restart from ClusterFile.
	OnChange func(config.Cluster)
	// SkipEpochs is for an OnChange that needs only the newest configuration. Missed epochs are then not fetched;
	// otherwise each is downloaded from every replica.
	SkipEpochs bool

	Log *slog.Logger // receives connection events; nil: warnings and errors go to slog.Default()

	source         *config.Cluster   // what the rest was taken from; nil if it was written by hand
	book           *addressbook.Book // set by Dial
	chosen         *chosenLimits     // nil until noteChoices
	adaptive       bool              // Retry was not set, so copies may be sent earlier
	defaultTimeout bool              // Timeout was not set
}

// Replica is the client address and the expected public key of one replica.
type Replica struct {
	ID        int // 1..n
	Address   string
	PublicKey ed25519.PublicKey
}

// FromCluster returns the configuration for a client of cluster c. With auth = "client", updates are signed. The
// connections authenticate replies, unless the caller sets Receipts or SignedReplies.
func FromCluster(c config.Cluster, key ed25519.PrivateKey) Config {
	cfg := Config{Key: key}
	cfg.enter(c)
	return cfg
}

// enter takes from a cluster's configuration what follows from it.
func (c *Config) enter(next config.Cluster) {
	signs := next.Auth == config.AuthClient
	c.source = &next
	c.Cluster, c.Epoch, c.F, c.SignedUpdates = next.ID, next.Epoch, next.F, signs
	c.UpdateBytes, c.Window = next.Limits.UpdateBytes, next.Limits.SessionWindow
	c.Replicas = nil
	for _, r := range next.Replicas {
		at := cmp.Or(r.LocalAddress, r.ClientAddress)
		c.Replicas = append(c.Replicas, Replica{ID: r.ID, Address: at, PublicKey: r.PublicKey})
	}
}

const defaultWindow = 1024

// chosenLimits are the program's own values for settings that otherwise follow the cluster. Zero means none.
type chosenLimits struct {
	updateBytes, window, bufferBytes int
	sessionWindow                    int // the cluster's, when the program chose
}

// noteChoices records the program's values, before defaults or a new epoch hide them.
func (c *Config) noteChoices() {
	if c.chosen != nil {
		return
	}
	c.chosen = &chosenLimits{c.UpdateBytes, c.Window, c.BufferBytes, defaultWindow}
	if c.source == nil {
		return
	}
	if c.chosen.sessionWindow = c.source.Limits.SessionWindow; c.Window == c.chosen.sessionWindow {
		c.chosen.window = 0
	}
	if c.UpdateBytes == c.source.Limits.UpdateBytes {
		c.chosen.updateBytes = 0
	}
}

// restoreChoices applies the program's values after enter.
func (c *Config) restoreChoices() {
	if own := c.chosen.window; own != 0 && (own < c.Window || c.Window >= c.chosen.sessionWindow) {
		c.Window = own
	}
	c.UpdateBytes = min(c.UpdateBytes, cmp.Or(c.chosen.updateBytes, c.UpdateBytes))
	c.BufferBytes = max(cmp.Or(c.chosen.bufferBytes, c.BufferBytes), c.UpdateBytes)
}

// Load calls FromCluster with a cluster.toml and a private key file (PEM, PKCS #8, mode 0600, as [CreateKey] and
// openssl write it). The client keeps the cluster.toml current; see Config.ClusterFile. Unlike config.LoadCluster, Load
// ignores later protocol versions, and settings that clients do not need.
func Load(clusterFile, keyFile string) (Config, error) {
	c, err := reconfig.LoadTolerant(clusterFile)
	if err != nil {
		return Config{}, err
	}
	key, err := config.ReadKey(keyFile)
	if err != nil {
		return Config{}, err
	}
	cfg := FromCluster(c, key)
	cfg.ClusterFile, err = filepath.Abs(clusterFile)
	return cfg, err
}

func (c *Config) fill() error {
	number := func(at *int, value int) {
		if *at == 0 {
			*at = value
		}
	}
	span := func(at *time.Duration, value time.Duration) {
		if *at == 0 {
			*at = value
		}
	}
	c.noteChoices()
	number(&c.UpdateBytes, clientwire.MaxPayload)
	number(&c.Window, defaultWindow)
	number(&c.BufferBytes, 16<<20)
	c.adaptive, c.defaultTimeout = c.Retry == 0, c.Timeout == 0
	span(&c.Retry, choice.MaxDelay)
	span(&c.Timeout, 30*time.Second)
	span(&c.Dial, 5*time.Second)
	span(&c.KeepAlive, 5*time.Second)
	span(&c.BackoffMin, 50*time.Millisecond)
	span(&c.BackoffMax, 2*time.Second)
	c.SignedReplies = c.SignedReplies || c.Receipts
	c.Log = defaultlog.Or(c.Log)
	return c.check()
}

// spare returns f+k, the number of replicas that may be faulty or unavailable.
func (c *Config) spare() int { return max(c.F, (len(c.Replicas)-c.F-1)/2) }

func (c *Config) check() error {
	if c.F < 0 || len(c.Replicas) < c.F+1 {
		return fmt.Errorf("client: %d replicas with f = %d: at least f+1 are needed", len(c.Replicas), c.F)
	}
	if c.Key == nil {
		return fmt.Errorf("client: no key: an Ed25519 key is needed")
	}
	if _, ok := c.Key.Public().(ed25519.PublicKey); !ok {
		return fmt.Errorf("client: key is %T: an Ed25519 key is needed", c.Key.Public())
	}
	if c.UpdateBytes < 1 || c.UpdateBytes > clientwire.MaxPayload {
		return fmt.Errorf("client: update size limit of %d bytes: must be 1 to %d", c.UpdateBytes, clientwire.MaxPayload)
	}
	if c.Window < 1 || c.BufferBytes < c.UpdateBytes {
		return fmt.Errorf("client: window of %d updates and %d bytes: too small for a single update", c.Window, c.BufferBytes)
	}
	var seen group.Set
	keys := map[string]int{}
	for _, r := range c.Replicas {
		id := group.ID(r.ID)
		if r.ID < 1 || r.ID > group.MaxReplicas || seen.Has(id) {
			return fmt.Errorf("client: replica id %d: ids must be distinct and from 1 to %d", r.ID, group.MaxReplicas)
		}
		if len(r.PublicKey) != ed25519.PublicKeySize {
			return fmt.Errorf("client: public key of %s has %d bytes: an Ed25519 key has %d", id, len(r.PublicKey), ed25519.PublicKeySize)
		}
		if other, ok := keys[string(r.PublicKey)]; ok {
			return fmt.Errorf("client: %s and r%d have the same public key: one replica would count twice", id, other)
		}
		seen, keys[string(r.PublicKey)] = seen.With(id), r.ID
	}
	if c.Home != 0 && !seen.Has(group.ID(c.Home)) {
		return fmt.Errorf("client: home replica %d is not one of the replicas", c.Home)
	}
	return nil
}
