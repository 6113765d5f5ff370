package etcdconf

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/textfile"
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
}

// EncodeFrontends writes a line "KEY # name" for each frontend, a format that config.ReadClients also reads.
func EncodeFrontends(all ...Frontend) (text []byte) {
	for _, f := range all {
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
		all = append(all, Frontend{key, names[hex.EncodeToString(key[:])]})
	}
	return all, nil
}

// KnownFrontends reads the FrontendsFile of a directory. A directory without that file has no names.
func KnownFrontends(dir string) ([]Frontend, error) {
	file := filepath.Join(dir, FrontendsFile)
	if _, err := os.Lstat(file); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return ReadFrontends(file)
}

// SaveFrontends replaces the FrontendsFile of a directory.
func SaveFrontends(dir string, all []Frontend) error {
	return fsutil.Replace(filepath.Join(dir, FrontendsFile), EncodeFrontends(all...))
}
