package main

import (
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// forDebian applies Debian's policy to a package's files: it compresses the manual pages, and adds a Debian changelog.
func (r *release) forDebian(list []file) ([]file, error) {
	changelog, err := r.compressed(documents+"/changelog.Debian", fmt.Appendf(nil,
		"prime (%s:%s-1) stable; urgency=medium\n\n  * Upstream release. CHANGELOG.md lists the changes.\n\n -- %s  %s\n",
		packageEpoch, strings.Replace(r.version, "-", "~", 1), maintainer, r.date.Format(time.RFC1123Z)))
	if err != nil {
		return nil, err
	}
	result := []file{changelog}
	for _, f := range list {
		if strings.HasPrefix(f.to, manualPages) {
			text, err := os.ReadFile(f.from)
			if err != nil {
				return nil, err
			}
			if f, err = r.compressed(f.to, text); err != nil {
				return nil, err
			}
		}
		result = append(result, f)
	}
	return result, nil
}

// compressed compresses text as gzip -9n does, for installation at the path to with the suffix .gz.
func (r *release) compressed(to string, text []byte) (file, error) {
	f := file{filepath.Join(r.work, "compressed", to+".gz"), to + ".gz", 0o644}
	return f, create(f.from, func(w io.Writer) error {
		packed, err := gzip.NewWriterLevel(w, gzip.BestCompression)
		if err != nil {
			return err
		}
		_, err = packed.Write(text)
		return errors.Join(err, packed.Close())
	})
}
