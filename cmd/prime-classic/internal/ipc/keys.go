package ipc

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"os"
	"path/filepath"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/textfile"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Limits that are compiled into the C programs.
const (
	MaxServers = 30
	MaxSender  = 150
	// ClientOffset is added to the client ID of a command line, so that senders do not collide with servers.
	ClientOffset = MaxServers + 1

	keyBits = 8 * signatureSize
)

// Owner names a key pair, as in the names of its files.
type Owner string

// Server returns the owner of a server's key pair.
func Server(id int) Owner { return Owner(fmt.Sprintf("%02d", id)) }

// Client returns the owner of the key pair for a sender ID that belongs to no server.
func Client(sender int) Owner { return "client_" + Server(sender) }

// Owners lists all key pairs. The C programs refuse to start without some that they never use.
func Owners() []Owner {
	owners := []Owner{"config_mngr"}
	for id := 1; id <= MaxSender; id++ {
		if owners = append(owners, Client(id)); id <= MaxServers {
			owners = append(owners, Server(id))
		}
	}
	return owners
}

// PublicFile returns the path of the public key in dir.
func (o Owner) PublicFile(dir string) string { return filepath.Join(dir, "public_"+string(o)+".key") }

// PrivateFile returns the path of the private key in dir.
func (o Owner) PrivateFile(dir string) string { return filepath.Join(dir, "private_"+string(o)+".key") }

// Keys holds the public keys by sender ID.
type Keys map[uint32]*rsa.PublicKey

// ReadKeys reads the public keys of all senders. The lowest IDs belong to the servers.
func ReadKeys(dir string, servers int) (Keys, error) {
	keys := Keys{}
	for id := 1; id <= MaxSender; id++ {
		owner := Client(id)
		if id <= servers {
			owner = Server(id)
		}
		key, _, err := readKey(owner.PublicFile(dir), 2)
		if err != nil {
			return nil, err
		}
		keys[uint32(id)] = key
	}
	return keys, nil
}

// Fingerprint summarizes everything that decides whether an update is valid.
func (k Keys) Fingerprint(l Layout) uint64 {
	h := sha256.New()
	for id := range uint32(MaxSender + 1) {
		if key := k[id]; key != nil {
			fmt.Fprintf(h, "%d %d %x %x\n", l, id, key.N, key.E)
		}
	}
	return binary.LittleEndian.Uint64(h.Sum(nil))
}

// ReadPrivate reads the owner's private key.
func (o Owner) ReadPrivate(dir string) (*rsa.PrivateKey, error) {
	public, rest, err := readKey(o.PrivateFile(dir), 8)
	if err != nil {
		return nil, err
	}
	key := &rsa.PrivateKey{PublicKey: *public, D: rest[0], Primes: rest[1:3]}
	key.Precompute()
	if err := key.Validate(); err != nil {
		return nil, badKey(o.PrivateFile(dir), err.Error())
	}
	return key, nil
}

// readKey reads a file of count hexadecimal numbers, which start with the modulus and the public exponent.
func readKey(file string, count int) (key *rsa.PublicKey, rest []*big.Int, err error) {
	text, err := fsutil.ReadUpTo(file, vfs.MaxSecret)
	if err != nil {
		return nil, nil, badKey(file, "cannot be read: "+fsutil.Reason(err))
	}
	words, bad := textfile.Words(text)
	if bad != nil {
		return nil, nil, &config.Problem{File: file, Line: bad.Line, What: bad.What, Remedy: bad.Remedy}
	}
	var numbers []*big.Int
	for word := range strings.FieldsSeq(words) {
		n, ok := new(big.Int).SetString(word, 16)
		if !ok || n.Sign() <= 0 {
			return nil, nil, badKey(file, "it contains text that is not a positive hexadecimal number")
		}
		numbers = append(numbers, n)
	}
	odd := func(n *big.Int, least, most int) bool {
		return n.Bit(0) == 1 && n.BitLen() >= least && n.BitLen() <= most
	}
	if len(numbers) != count || !odd(numbers[0], keyBits, keyBits) || !odd(numbers[1], 2, 31) {
		return nil, nil, badKey(file, fmt.Sprintf("it is not an RSA-%d key of %d lines", keyBits, count))
	}
	return &rsa.PublicKey{N: numbers[0], E: int(numbers[1].Int64())}, numbers[2:], nil
}

func badKey(file, what string) error {
	return &config.Problem{File: file, What: what, Remedy: "copy it from the machine where gen_keys ran"}
}

// Generate creates the owner's key pair, and reports whether it wrote a file. It never replaces one. A public key may
// exist alone, because private keys are moved to their machines; a private key alone gets its public key back.
func (o Owner) Generate(dir string) (bool, error) {
	if exists(o.PublicFile(dir)) {
		_, _, err := readKey(o.PublicFile(dir), 2)
		return false, err
	}
	if !exists(o.PrivateFile(dir)) {
		k, err := rsa.GenerateKey(rand.Reader, keyBits)
		if err != nil {
			return false, err
		}
		text := fmt.Appendf(nil, "%X\n%X\n%X\n%X\n%X\n%X\n%X\n%X\n", k.N, k.E, k.D, k.Primes[0], k.Primes[1],
			k.Precomputed.Dp, k.Precomputed.Dq, k.Precomputed.Qinv)
		if err := fsutil.WriteNew(o.PrivateFile(dir), text, 0o600|vfs.KeepOwner); err != nil {
			return false, err
		}
	}
	k, err := o.ReadPrivate(dir)
	if err != nil {
		return false, err
	}
	return true, fsutil.WriteNew(o.PublicFile(dir), fmt.Appendf(nil, "%X\n%X\n", k.N, k.E), 0o644)
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}
