package wire

// OrdinalOf is the ordinal of a proposal, vote or commit certificate, and 0 for any other message.
func OrdinalOf(m Message) uint64 {
	switch m := m.(type) {
	case *PrePrepare:
		return m.Ordinal
	case *Prepare:
		return m.Ordinal
	case *Commit:
		return m.Ordinal
	case *Certificate:
		return OrdinalOf(m.PrePrepare.Msg)
	}
	return 0
}
