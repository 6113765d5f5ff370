package config

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"regexp"

	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/secret"
	"github.com/primebft/prime/internal/sys/shell"
	"github.com/primebft/prime/internal/sys/textfile"
	"github.com/primebft/prime/internal/sys/vfs"
)

// pemType is the label of a PKCS #8 private key.
const pemType = "PRIVATE KEY"

// WriteKey writes a private key to a new file that only its owner can read: PEM, PKCS #8, under a comment. It never replaces
// a file, and returns when the key is on disk. who is named in the comment: "replica r1". On Linux, root gives the file to
// the directory's owner, so use it only for the key of the server that runs there.
func WriteKey(path string, key ed25519.PrivateKey, who string) error {
	return writeKey(path, key, keyComment(who), 0)
}

// WriteClientKey is WriteKey for a client or reader. The file belongs to the calling user in every directory.
func WriteClientKey(path string, key ed25519.PrivateKey) error {
	return writeKey(path, key, keyComment(fmt.Sprintf("client %x", key.Public())), vfs.KeepOwner)
}

func keyComment(who string) string {
	return fmt.Sprintf("Private key of %s (Ed25519). Whoever reads it can speak as %[1]s: keep it here, mode 0600.\n", who)
}

// WriteOperatorKey is WriteClientKey for an operator, who signs changes of clusters.
func WriteOperatorKey(path string, key ed25519.PrivateKey) error {
	err := writeKey(path, key, "Private key of an operator (Ed25519). Whoever reads it can change the cluster: "+
		"keep it away from the replicas' machines, mode 0600.\n", vfs.KeepOwner)
	if errors.Is(err, fs.ErrExist) {
		return &Problem{File: path, What: "it exists already, and was not touched", Remedy: "choose another name"}
	}
	return err
}

func writeKey(path string, key ed25519.PrivateKey, comment string, owner fs.FileMode) error {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return fmt.Errorf("private key for %s: %w", path, err)
	}
	text := pem.EncodeToMemory(&pem.Block{Type: pemType, Bytes: der})
	return fsutil.WriteNew(path, append([]byte(comment), text...), 0o600|owner)
}

// ReadKey reads a private key, and refuses one that anybody but its owner can read or write. Errors never show the content.
func ReadKey(path string) (ed25519.PrivateKey, error) {
	p, err := readKey(path, "correct the path; prime operators keygen makes the key of an operator, prime keygen "+
		"that of a replica, and prime clients keygen that of a client")
	if err == nil && p.Device != nil {
		return nil, &Problem{File: path, What: "the private key is held by the device " + p.Device.At,
			Remedy: "give the file of an Ed25519 private key"}
	}
	return p.Key, err
}

// ReadPermanent is ReadKey for the key of a replica, which may be in a device.
func ReadPermanent(path string) (Permanent, error) {
	return readKey(path, "make a key with prime init or prime keygen, or correct the path")
}

// ParsePermanent is ReadPermanent for the content of a file; file is its name in messages.
func ParsePermanent(file string, data []byte) (Permanent, error) {
	return parseKeyFile(file, data, nil)
}

var hexKey = regexp.MustCompile(`^(0x)?[[:xdigit:]]{64,}\s*$`)

// readKey reads a private key, or where it is. remedy is for a file that does not exist.
func readKey(path, remedy string) (Permanent, error) {
	p, invalid, err := loadKey(path)
	if err != nil && (secret.HasKey(path) || hexKey.MatchString(path)) {
		return p, &Problem{What: "a key was given in place of the name of its file",
			Remedy: "pass the path of a file with the private key"}
	} else if err != nil {
		return p, unreadable(path, err, remedy)
	}
	return p, invalid
}

// loadKey distinguishes a file without a usable key from an error of the file system.
func loadKey(path string) (p Permanent, invalid, err error) {
	info, err := vfs.Stat(path)
	if err != nil {
		return p, nil, err
	}
	if !info.Mode().IsRegular() { // opening a pipe would wait for its other end
		return p, &Problem{File: path, What: "it is not a file", Remedy: "put the private key there"}, nil
	}
	f, err := vfs.Open(path)
	if err != nil {
		return p, nil, err
	}
	defer f.Close()
	if info, err = f.Stat(); err != nil {
		return p, nil, err
	}
	data, err := vfs.ReadAll(f, vfs.MaxSecret)
	if vfs.IsTooLarge(err) {
		return p, unreadable(path, err, ""), nil
	} else if err != nil {
		return p, nil, err
	}
	p, invalid = parseKeyFile(path, data, info)
	return p, invalid, nil
}

func parseKeyFile(path string, data []byte, info fs.FileInfo) (none Permanent, err error) {
	text := textfile.Text(data)
	block, rest := pem.Decode(text)
	if isPublicKey(text, block) {
		return none, &Problem{File: path, What: "it has the format of a public key",
			Remedy: "use the file of the private key, which contains BEGIN PRIVATE KEY"}
	}
	if block != nil && block.Type == pemPublicKey {
		device, err := parseDevice(path, block, rest)
		return Permanent{Device: device}, err
	}
	if exposed := checkKeyMode(path, info); exposed != nil && bytes.Contains(text, []byte(pemType)) {
		return none, exposed
	}
	bad := &Problem{File: path, What: "it is not an Ed25519 private key (PEM, PKCS #8)",
		Remedy: "restore the original file"}
	if block == nil || block.Type != pemType {
		return none, explainPEM(bad, data)
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return none, bad
	}
	key, ok := parsed.(ed25519.PrivateKey)
	if !ok {
		return none, bad
	}
	return Permanent{Key: key}, nil
}

// isPublicKey recognizes the output of the keygen commands, and an Ed25519 public key in PEM. block may be nil.
func isPublicKey(text []byte, block *pem.Block) bool {
	if block == nil {
		key, err := hex.DecodeString(string(bytes.TrimSpace(text)))
		return err == nil && len(key) == ed25519.PublicKeySize
	}
	key, _ := x509.ParsePKIXPublicKey(block.Bytes)
	_, ok := key.(ed25519.PublicKey)
	return ok && block.Headers[pemDevice] == ""
}

// private finds whether an open file is one that others can get at.
func private(path string, f vfs.File) *Problem {
	info, err := f.Stat()
	if err != nil {
		return unreadable(path, err, "")
	}
	return checkKeyMode(path, info)
}

func checkKeyMode(path string, info fs.FileInfo) *Problem {
	if info != nil && exposes(info) {
		return &Problem{File: path, What: fmt.Sprintf("a private key with mode %04o: others can get at it", info.Mode().Perm()),
			Remedy: shell.Command("chmod", "600", shell.Name(path)) + ", and replace the key if it may have been read"}
	}
	return nil
}
