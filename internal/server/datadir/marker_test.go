package datadir

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/sys/dirlock"
	"github.com/primebft/prime/internal/sys/vfs"
)

// TestDamagedFormatNumber: the checksum distinguishes a damaged number, which leads to a new key, from a later format.
func TestDamagedFormatNumber(t *testing.T) {
	m := newMachine(t)
	m.mustStart()
	m.SyncAll()
	disk, path := m.FS, m.path(dirlock.MarkerFile)
	const member = `"format": `
	at := int64(bytes.Index(m.Bytes(path), []byte(member)) + len(member))
	for bit := range 8 {
		m.use(disk.Clone())
		must(t, m.Flip(path, at, 1<<bit))
		if p, err := m.start(); err != nil || p.Role != membership.Silent {
			t.Errorf("bit %d: %+v, %v", bit, p, err)
		}
	}
	const later = `"format":3,"started":"2030-01-01T00:00:00Z"}`
	valid, err := addChecksum([]byte("{" + later))
	must(t, err)
	for _, text := range [][]byte{valid, []byte(`{"crc32c":"another method",` + later),
		[]byte(`{"format":3,"begun":1}`), []byte(`{"started":1,"format":3}`)} {
		m.use(disk.Clone())
		must(t, vfs.WriteFile(path, text, 0o600))
		if _, err := m.start(); !strings.Contains(fmt.Sprint(err), "has format 3,") || !bytes.Equal(m.Bytes(path), text) {
			t.Errorf("%s: %v", text, err)
		}
	}
}
