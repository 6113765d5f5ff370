package window

// Gap records that messages were dropped because their sequence numbers were beyond a window, so that they can be
// requested again when the window gets there. It takes constant space, whatever numbers a peer sends. The zero Gap
// has nothing to request.
type Gap struct {
	asked uint64 // numbers up to here were inside the window when they came, or have been requested again
	top   uint64 // highest number that was dropped
}

// Note records that a message with number seq was dropped while the window ended at end.
func (g *Gap) Note(end, seq uint64) {
	if g.top <= g.asked || end < g.asked {
		g.asked = end
	}
	g.top = max(g.top, seq)
}

// Due returns the numbers (after, last] to request now that the window is (done, done+size], and counts them as
// requested. So that a forged number costs few requests, the range is empty until the window has moved by a quarter, or
// progress depends on a number in it: everything up to needed.
func (g *Gap) Due(done, size, needed uint64) (after, last uint64) {
	end := done + size
	if g.top <= g.asked || end <= g.asked || end < g.asked+size/4 && needed <= g.asked {
		return 0, 0
	}
	after, g.asked = max(g.asked, done), end
	return after, max(after, min(end, g.top))
}
