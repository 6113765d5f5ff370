package snapshot

// Close ends the use of the store's files, which stay as they are. Nothing may be written or fetched any more.
func (s *Store) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.kept {
		c.close()
	}
	s.blocks.close()
	s.index.Lock()
	defer s.index.Unlock()
	s.kept, s.partial, s.incomplete = nil, nil, nil
}
