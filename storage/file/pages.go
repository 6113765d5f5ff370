package file

import (
	"unsafe"

	"github.com/primebft/prime/storage"
)

// PageBytes is what disks write at once, or a multiple of that.
const PageBytes = 4096

// tail is what a log has in hand of its last segment: memory in which whole pages are put together, so that a disk can
// write them from there. It begins with the bytes of the segment that are before the end of its last page. Of a segment
// that grows only what is new is written: then nothing is kept.
type tail struct {
	memory []byte
	kept   int
	whole  bool // pages are written whole, because the segment was made ready and nothing after them counts
}

// mostTail is how much memory is kept for the next commit.
const mostTail = 4 << 20

// nextWrite returns how many of the records go into one write, and their encoded size. A large commit takes several
// writes before its one sync, so that it can reuse the tail's memory.
func nextWrite(records []storage.Record) (count, size int) {
	for _, r := range records {
		if count > 0 && size+recordSize+len(r.Data) > mostTail/2 {
			break
		}
		count, size = count+1, size+recordSize+len(r.Data)
	}
	return count, size
}

// begin begins with a segment that has this content; whole says that it was made ready.
func (t *tail) begin(content []byte, whole bool) {
	t.whole, t.kept = whole, 0
	if whole {
		content = content[len(content)/PageBytes*PageBytes:]
		t.kept = copy(t.room(len(content)), content)
	}
}

// room is memory for so many more bytes: what is kept is before them.
func (t *tail) room(more int) []byte {
	need := (t.kept+more)/PageBytes*PageBytes + PageBytes
	if have := len(t.memory); have < need || have > max(2*need, mostTail) {
		memory := aligned(max(need, min(2*need, mostTail), 64<<10))
		copy(memory, t.memory[:t.kept])
		t.memory = memory
	}
	return t.memory[t.kept : t.kept+more]
}

// pages is what is to be written after so many bytes were put into room, and how far before the end of the segment it
// begins.
func (t *tail) pages(more int) (b []byte, before int) {
	end := t.kept + more
	if !t.whole {
		return t.memory[:end], 0
	}
	all := (end + PageBytes - 1) / PageBytes * PageBytes
	clear(t.memory[end:all])
	return t.memory[:all], t.kept
}

// wrote says that so many bytes more are in the segment.
func (t *tail) wrote(more int) {
	if end := t.kept + more; t.whole {
		t.kept = copy(t.memory, t.memory[end/PageBytes*PageBytes:end])
	}
}

// aligned is memory that begins where a page does.
func aligned(size int) []byte {
	b := make([]byte, size+PageBytes)
	skip := -int(uintptr(unsafe.Pointer(unsafe.SliceData(b)))) & (PageBytes - 1)
	return b[skip : skip+size : skip+size]
}
