package admission

// heldShare is the largest part of the window that is held for refused callers. Behind a saturated application, the
// window opens less often than a client's update waits, so a light client could otherwise miss every opening.
const heldShare = 1.0 / 3

// heldPlaces returns how much of the wanted load the window holds for refused callers.
func (w *window) heldPlaces(wanted load) load {
	return wanted.min(w.size.minus(minWindow).times(heldShare))
}

// unusedPlaces returns the held places that are empty in an otherwise full window. The window keeps them when it
// adapts. Otherwise each late batch would reduce it to the used part, of which a third would be held again.
func (w *window) unusedPlaces(inFlight, wanted load) load {
	free, held := w.size.minus(inFlight).max(load{}), w.heldPlaces(wanted)
	if free.updates > held.updates {
		free.updates = 0
	}
	if free.bytes > held.bytes {
		free.bytes = 0
	}
	return free
}
