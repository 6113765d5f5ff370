// Package antireplay tells which numbers of a sender have come before, in memory that the sender cannot make
// larger.
package antireplay

// Window remembers numbers up to a fixed distance behind the highest. The numbers of a sender begin at 1.
type Window struct {
	highest uint64
	seen    []uint64 // bits, by number
}

// New returns a window of a size, which is a multiple of 64.
func New(size int) Window { return Window{seen: make([]uint64, size/64)} }

// Highest is the highest number that has come.
func (w *Window) Highest() uint64 { return w.highest }

// Seen reports whether a number may have come before: it has, or it is too old to tell.
func (w *Window) Seen(n uint64) bool {
	if n > w.highest {
		return false
	}
	if w.highest-n >= uint64(len(w.seen))*64 {
		return true
	}
	return w.seen[n/64%uint64(len(w.seen))]&(1<<(n%64)) != 0
}

// Add notes that a number has come.
func (w *Window) Add(n uint64) {
	size := uint64(len(w.seen))
	if n > w.highest {
		if n-w.highest >= size*64 {
			clear(w.seen)
		} else {
			for m, left := w.highest+1, n-w.highest; left > 0; { // a word at a time
				count := min(left, 64-m%64)
				w.seen[m/64%size] &^= (1<<count - 1) << (m % 64)
				m, left = m+count, left-count
			}
		}
		w.highest = n
	}
	w.seen[n/64%size] |= 1 << (n % 64)
}
