package database

// Suspect returns a stored position in the form that Invalidate gives it, for a database that finds by itself that its
// state must be rebuilt. It returns any other value unchanged, because no start resumes that.
func Suspect(stored []byte) []byte {
	p, err := decode(stored)
	if err != nil {
		return stored
	}
	p.Format = formatSuspect
	return p.encode()
}
