package bundle

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/primebft/prime/internal/sys/secret"
	"github.com/primebft/prime/internal/sys/textfile"
	"github.com/primebft/prime/internal/sys/vfs"
)

// filter takes out of texts what must not leave the machine. Only files that have no keys are packed; this holds also
// where somebody has copied a key into one of them, or a program has logged it.
type filter struct {
	secrets [][]byte
	known   []string // hosts that may be named; nil: all
	names   map[netip.Addr]string
}

const (
	mostKey   = 64 << 10 // bytes of a file with a key
	leastText = 16       // characters of a secret: less than that may be anywhere
)

func newFilter(o *Options) *filter {
	f := &filter{names: map[netip.Addr]string{}}
	if !o.Clients {
		f.known = append([]string{}, o.Known...)
	}
	for _, dir := range o.Dirs {
		_ = vfs.WalkDir(dir, func(path string, e fs.DirEntry, err error) error { // what cannot be read is not packed
			if err == nil && e.Type().IsRegular() && isKey(e.Name()) {
				f.learn(path)
			}
			return nil
		})
		beside, _ := vfs.ReadDir(filepath.Dir(dir)) // an operator's key may be beside a replica's folder
		for _, e := range beside {
			if e.Type().IsRegular() && isKey(e.Name()) {
				f.learn(filepath.Join(filepath.Dir(dir), e.Name()))
			}
		}
	}
	slices.SortFunc(f.secrets, func(a, b []byte) int { return len(b) - len(a) })
	return f
}

// isKey reports whether a file's name is that of a private key, or of something encrypted to one.
func isKey(name string) bool {
	return strings.Contains(name, "key") || strings.HasSuffix(name, ".pem")
}

// learn notes what a key looks like, in the forms in which it may have been written down.
func (f *filter) learn(path string) {
	file, err := vfs.Open(path)
	if err != nil {
		return
	}
	defer file.Close()
	text, err := vfs.ReadAll(io.LimitReader(file, mostKey), mostKey)
	if err != nil {
		return
	}
	text = textfile.Text(text)
	for line := range bytes.Lines(text) {
		if line = bytes.TrimSpace(line); !bytes.HasPrefix(line, []byte("#")) { // what a key is for may be said
			f.keep(line)
		}
	}
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if !strings.Contains(block.Type, "PRIVATE") {
			continue
		}
		seed := block.Bytes[max(0, len(block.Bytes)-32):] // of an Ed25519 key
		for _, secret := range [][]byte{block.Bytes, seed} {
			f.keep(secret)
			f.keep([]byte(hex.EncodeToString(secret)))
			f.keep([]byte(strings.ToUpper(hex.EncodeToString(secret))))
			f.keep([]byte(base64.StdEncoding.EncodeToString(secret)))
			f.keep([]byte(base64.RawURLEncoding.EncodeToString(secret)))
		}
	}
}

func (f *filter) keep(secret []byte) {
	if len(secret) >= leastText && !bytes.HasPrefix(secret, []byte("-----")) {
		f.secrets = append(f.secrets, bytes.Clone(secret))
	}
}

// keys is the text without keys and other secrets.
func (f *filter) keys(text []byte) []byte {
	text = []byte(secret.Redact(string(text)))
	for _, known := range f.secrets {
		text = bytes.ReplaceAll(text, known, []byte(secret.Removed))
	}
	return text
}

// candidate is what may be an IP address.
var candidate = regexp.MustCompile(`[0-9a-fA-F]*:[0-9a-fA-F:]*:[0-9a-fA-F:.]*|\d+\.\d+\.\d+\.\d+`)

// addresses is the text with other names for addresses that are not those of replicas.
func (f *filter) addresses(text []byte) []byte {
	if f.known == nil {
		return text
	}
	return candidate.ReplaceAllFunc(text, func(word []byte) []byte {
		ip, err := netip.ParseAddr(string(word))
		if err != nil || ip.IsLoopback() || ip.IsUnspecified() || slices.Contains(f.known, ip.Unmap().String()) {
			return word
		}
		name := f.names[ip.Unmap()]
		if name == "" {
			name = fmt.Sprintf("address-%d", len(f.names)+1)
			f.names[ip.Unmap()] = name
		}
		return []byte(name)
	})
}
