package snapshot

// Close ends the use of the store's files, which stay as they are. Nothing may be written or fetched any more.
func (s *Store) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.kept {
		c.close()
	}
	for _, p := range s.partial {
		if p.file != nil {
			_ = p.file.Close() // what it has is checked before it is believed
		}
	}
	for _, p := range s.spares {
		_ = p.file.Close() // likewise
	}
	s.index.Lock()
	defer s.index.Unlock()
	s.kept, s.partial, s.spares = nil, nil, nil
}
