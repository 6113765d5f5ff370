package reader

import (
	"crypto"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

const (
	// SpoolName is the name of the spool's file, in the directory of the checkpoints.
	SpoolName = "spool"
	// spoolReserve is the free disk space that a spool leaves to others, such as the write-ahead log.
	spoolReserve = 256 << 20
	// spaceEvery is after how many bytes the free space is checked again.
	spaceEvery = 4 << 20
)

var errSpoolDamaged = errors.New("the spool is damaged, or was written with another key")

// spoolFile is a sequence of frames: a length (u32, little-endian), a label of 32 bytes, an answer of the reader
// protocol, and a MAC. The first answer names the base checkpoint, its number is the application version, and its label
// is random. The others have records, and their label is the stream's digest after them. A MAC covers the first label,
// the frame's offset and its content. The file is never synced.
//
// One goroutine may append while others read the frames before the end.
type spoolFile struct {
	file  vfs.File
	key   [32]byte
	nonce [32]byte
	first int64 // offset of the first frame with records
	end   int64
	space int64 // offset at which the free space is checked next
}

// key returns the key of the MACs. A replica derives it from its session key, which a rejuvenation replaces; Ed25519
// signatures are deterministic. A follower's key may outlast an intrusion, so its spool is valid in one process only.
func (s *Spool) key() (key [32]byte, err error) {
	if s.o.Member == nil {
		rand.Read(key[:])
		return key, nil
	}
	signature, err := s.o.Key.Sign(rand.Reader, append([]byte("prime-spool-v1\x00"), s.o.Cluster.ID[:]...), crypto.Hash(0))
	return sha256.Sum256(signature), err
}

// createSpoolFile replaces whatever is at a path.
func createSpoolFile(path string, key [32]byte, base follower.Checkpoint, version int) (f *spoolFile, err error) {
	f = &spoolFile{key: key}
	rand.Read(f.nonce[:])
	if err = vfs.RemoveAll(path); err == nil {
		f.file, err = vfs.OpenWith(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	}
	if err != nil {
		return nil, err
	}
	err = f.append(f.nonce, &follower.Answer{Topic: follower.Checkpoints, Number: uint64(version), Checkpoint: base})
	if f.first = f.end; err != nil {
		return nil, errors.Join(err, f.file.Close())
	}
	return f, nil
}

// openSpoolFile opens the file of an earlier run, and returns its first answer. The caller sets the end.
func openSpoolFile(path string, key [32]byte) (f *spoolFile, head follower.Answer, err error) {
	if info, err := vfs.Lstat(path); err != nil || !info.Mode().IsRegular() {
		return nil, head, fs.ErrNotExist
	}
	f = &spoolFile{key: key}
	if f.file, err = vfs.OpenWith(path, os.O_RDWR, 0); err != nil {
		return nil, head, err
	}
	_, _ = f.file.ReadAt(f.nonce[:], 4) // read reports a short file
	if _, head, f.first, err = f.read(0); err != nil {
		return nil, head, errors.Join(err, f.file.Close())
	}
	return f, head, nil
}

func (f *spoolFile) mac(at int64, content []byte) []byte {
	h := hmac.New(sha256.New, f.key[:])
	h.Write(binary.LittleEndian.AppendUint64(f.nonce[:], uint64(at)))
	h.Write(content)
	return h.Sum(nil)
}

func (f *spoolFile) append(label [32]byte, a *follower.Answer) error {
	if f.end >= f.space {
		f.space = f.end + spaceEvery
		if d, err := fsutil.DiskOf(filepath.Dir(f.file.Name())); err == nil && d.Free < spoolReserve {
			return fmt.Errorf("the disk has less than %d MiB left for the spool", spoolReserve>>20)
		}
	}
	frame := appendFrame(nil, func(b []byte) []byte { return a.Append(append(b, label[:]...)) })
	frame = append(frame, f.mac(f.end, frame)...)
	_, err := f.file.WriteAt(frame, f.end)
	f.end += int64(len(frame))
	return err
}

// read returns the frame at an offset, and the offset of the next.
func (f *spoolFile) read(at int64) (label [32]byte, a follower.Answer, next int64, err error) {
	info, err := f.file.Stat()
	if err != nil {
		return label, a, 0, err
	}
	var length [4]byte
	_, err = f.file.ReadAt(length[:], at)
	size := 4 + int64(binary.LittleEndian.Uint32(length[:]))
	if next = at + size + sha256.Size; err != nil || size < 4+32 || size > maxSpoolFrame || next > info.Size() {
		return label, a, 0, errors.Join(errSpoolDamaged, err)
	}
	frame := make([]byte, next-at)
	if _, err := f.file.ReadAt(frame, at); err != nil || !hmac.Equal(frame[size:], f.mac(at, frame[:size])) {
		return label, a, 0, errors.Join(errSpoolDamaged, err)
	}
	a, err = follower.ParseAnswer(frame[4+32 : size])
	return [32]byte(frame[4:]), a, next, err
}

// maxSpoolFrame bounds the memory that a damaged length can claim. A frame has a batch and one more ordinal.
const maxSpoolFrame = 1 << 30

// lastOrdinal returns the ordinal of the last record.
func lastOrdinal(records []app.Record) uint64 { return records[len(records)-1].Ordinal }
