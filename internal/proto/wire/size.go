package wire

// FrameSize returns about how many bytes a message takes once it is signed, without encoding it.
func FrameSize(m Message) int { return lengthSize + headerSize + m.size() + proofSize }
