package succession

import (
	"bufio"
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/iolock"
	"github.com/primebft/prime/internal/sys/vfs"
)

// File holds a replica's ledger, relative to its data directory.
//
// The file only grows. A record is a signed roster and a checksum, and the last record of an epoch counts. Each record
// starts with the cluster ID, so a reader skips damage, and the remains of a failed write, by searching for that.
const File = "epochs/rosters.bin"

const (
	checksumSize = 16 // the first bytes of SHA-256
	maxRecord    = fixedSize + 1 + group.MaxReplicas*(ed25519.PublicKeySize+signatureSize) + checksumSize
	readSize     = 256 << 10 // bytes of File that are in memory at a time
)

// Store is a ledger with its file. It is safe for concurrent use.
type Store struct {
	Ledger
	path   string
	saving iolock.Mutex
	named  bool // the file's name is durable; guarded by saving
}

// OpenStore reads the rosters of a cluster in a data directory. It writes nothing, so a replica may be running there.
func OpenStore(dir string, cluster [32]byte) (*Store, error) {
	s := &Store{path: filepath.Join(dir, File)}
	records, err := readRecords(s.path, cluster)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("cannot read the signed rosters: %w; check the disk and the owner of the file", err)
	}
	for _, epoch := range slices.Sorted(maps.Keys(records)) {
		s.all = append(s.all, records[epoch])
	}
	return s, nil
}

func readRecords(path string, cluster [32]byte) (map[uint32]Signed, error) {
	f, err := vfs.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() { // a device may have no end
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	return parseRecords(bufio.NewReaderSize(f, int(min(info.Size(), readSize))+maxRecord), cluster)
}

// parseRecords returns the last intact record of each epoch. The reader's buffer must hold at least maxRecord bytes.
func parseRecords(from *bufio.Reader, cluster [32]byte) (map[uint32]Signed, error) {
	records := map[uint32]Signed{}
	for {
		b, err := from.Peek(max(maxRecord, from.Buffered()))
		if err != nil && err != io.EOF {
			return nil, err
		}
		skip := bytes.Index(b, cluster[:])
		switch {
		case skip < 0 && err == io.EOF:
			return records, nil
		case skip < 0:
			skip = len(b) - len(cluster) + 1 // the rest may be the beginning of an ID
		case skip == 0:
			skip = 1
			s, rest, err := cutSigned(b)
			if size := len(b) - len(rest); err == nil && bytes.HasPrefix(rest, checksum(b[:size])) {
				records[s.Epoch], skip = s, size+checksumSize
			}
		}
		_, _ = from.Discard(skip) // these bytes are buffered
	}
}

func checksum(b []byte) []byte {
	sum := sha256.Sum256(b)
	return sum[:checksumSize]
}

// Records returns the chain in the format of File.
func (c Chain) Records() (b []byte) {
	for i := range c {
		record := c[i : i+1].Encode()
		b = append(append(b, record...), checksum(record)...)
	}
	return b
}

// Save makes the ledger durable. It touches no file if nothing has changed. After an error, the next call tries again.
func (s *Store) Save() error {
	s.saving.Lock()
	defer s.saving.Unlock()
	changed := s.takeUnsaved()
	if len(changed) == 0 {
		return nil
	}
	err := s.write(changed.Records())
	if err == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range changed {
		s.unsaved[changed[i].Epoch] = true
	}
	return fmt.Errorf("cannot store the signed rosters: %w; the data directory must be writable and have free space", err)
}

func (s *Store) takeUnsaved() (changed Chain) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, epoch := range slices.Sorted(maps.Keys(s.unsaved)) {
		changed = append(changed, s.between(epoch, epoch)...)
	}
	clear(s.unsaved)
	return changed
}

func (s *Store) write(records []byte) error {
	dir := filepath.Dir(s.path)
	if err := vfs.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	f, err := vfs.OpenWith(s.path, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	if err = errors.Join(appendSynced(f, records), f.Close()); err == nil && !s.named {
		err = errors.Join(fsutil.SyncFolder(dir), fsutil.SyncFolder(filepath.Dir(dir)))
		s.named = err == nil
	}
	return err
}

// appendSynced removes the bytes of a failed attempt, so that retries do not fill the disk.
func appendSynced(f vfs.File, b []byte) error {
	end, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	if _, err = f.Write(b); err == nil {
		err = f.Sync()
	}
	if err != nil {
		return errors.Join(err, f.Truncate(end))
	}
	return nil
}
