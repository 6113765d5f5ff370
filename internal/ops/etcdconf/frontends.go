package etcdconf

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/textfile"
	"github.com/primebft/prime/internal/sys/vfs"
)

const (
	// FrontendsFile, next to the operator's cluster.toml, has the names of prime-etcd's frontends. It grants no access.
	FrontendsFile = "frontends.txt"
	// FrontendKeyFile is the private key in a frontend's directory.
	FrontendKeyFile = "front.key"
	// NameRule describes the valid names of frontends.
	NameRule = "1 to 63 letters, digits, dots, hyphens and underscores, starting with a letter or digit"
)

// frontendName is shorter than a key in hexadecimal, so that a name is never taken for a key.
var frontendName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

// ValidName reports whether a frontend may have this name.
func ValidName(name string) bool { return frontendName.MatchString(name) }

// Frontend is a frontend's public key and its name, which may be empty.
type Frontend struct {
	Key  [32]byte
	Name string
	// Pending means that the change that authorizes the key is signed, but not known to be in effect.
	Pending bool
}

// pendingPrefix makes the line of a pending frontend a comment, so that a list of clients made from the file omits it.
const pendingPrefix = "# pending "

// EncodeFrontends writes a line "KEY # name" for each frontend, a format that config.ReadClients also reads.
func EncodeFrontends(all ...Frontend) (text []byte) {
	for _, f := range all {
		if f.Pending {
			text = append(text, pendingPrefix...)
		}
		if text = hex.AppendEncode(text, f.Key[:]); f.Name != "" {
			text = fmt.Appendf(text, " # %s", f.Name)
		}
		text = append(text, '\n')
	}
	return text
}

// ReadFrontends reads a list of public keys. The comment after a key is its name, if it is a valid one.
func ReadFrontends(file string) ([]Frontend, error) {
	keys, err := config.ReadClients(file)
	if err != nil {
		return nil, err
	}
	text, err := fsutil.Read(file)
	if err != nil {
		return nil, err
	}
	names := map[string]string{}
	for line := range strings.Lines(string(textfile.Text(text))) {
		key, comment, _ := strings.Cut(line, "#")
		if name := strings.TrimSpace(comment); ValidName(name) {
			names[strings.ToLower(strings.TrimSpace(key))] = name
		}
	}
	var all []Frontend
	for _, key := range Union(keys, nil) {
		all = append(all, Frontend{Key: key, Name: names[hex.EncodeToString(key[:])]})
	}
	return all, nil
}

// KnownFrontends reads the FrontendsFile of a directory, including pending frontends. The file need not exist.
func KnownFrontends(dir string) ([]Frontend, error) {
	file := filepath.Join(dir, FrontendsFile)
	if _, err := vfs.Lstat(file); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	all, err := ReadFrontends(file)
	if err != nil {
		return nil, err
	}
	text, err := fsutil.Read(file)
	for line := range strings.Lines(string(textfile.Text(text))) {
		rest, pending := strings.CutPrefix(line, pendingPrefix)
		digits, name, _ := strings.Cut(strings.TrimSpace(rest), " # ")
		key, malformed := hex.DecodeString(digits)
		if pending && malformed == nil && len(key) == 32 && ValidName(name) &&
			!slices.ContainsFunc(all, func(f Frontend) bool { return f.Key == [32]byte(key) }) {
			all = append(all, Frontend{Key: [32]byte(key), Name: name, Pending: true})
		}
	}
	return all, err
}

// SaveFrontends replaces the FrontendsFile of a directory.
func SaveFrontends(dir string, all []Frontend) error {
	return fsutil.Replace(filepath.Join(dir, FrontendsFile), EncodeFrontends(all...))
}

// UpdateFrontends adapts the FrontendsFile of a directory to a change that is in effect. It deletes the frontends that
// the change revoked, because operators may pass the file to prime join --clients, and confirms those it authorized.
func UpdateFrontends(dir string, before, now config.Cluster) error {
	known, err := KnownFrontends(dir)
	if err != nil {
		return err
	}
	var left []Frontend
	for _, f := range known {
		reads := slices.Contains(now.Readers, f.Key)
		if f.Pending = f.Pending && !reads; reads || !slices.Contains(before.Readers, f.Key) {
			left = append(left, f)
		}
	}
	if slices.Equal(left, known) {
		return nil
	}
	return SaveFrontends(dir, left)
}
