package node

// publishMark lets other goroutines see the mark, before any vote leaves that it has to cover.
func (l *loop) publishMark() {
	mark, ok := l.host.Mark()
	if mark++; !ok || !l.marks {
		mark = 0
	}
	l.mark.Store(mark)
}

// Mark is what the replica answers to a barrier (docs/adr/0049-followers.md); false if it must not answer.
func (n *Node) Mark() (mark uint64, ok bool) {
	if mark = n.loop.mark.Load(); mark == 0 || n.Silent() {
		return 0, false
	}
	return mark - 1, true
}
