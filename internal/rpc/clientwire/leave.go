package clientwire

// EpochALPN is the protocol name of a connection that has everything of ViewALPN, and outlasts its session. At the end
// of an epoch the replica sends Leave, and the client answers with Leave. The connection is then idle, and carries
// requests of package operator until one of them begins the next session.
const EpochALPN = "prime-epoch"

// HasViews reports whether a connection with the given protocol name has the frames of ViewALPN.
func HasViews(protocol string) bool { return protocol == ViewALPN || protocol == EpochALPN }

// AppendLeave appends a Leave frame, which has no body.
func AppendLeave(b []byte) []byte { return finish(begin(b, KindLeave), len(b)) }
