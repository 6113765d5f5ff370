package segments

import "hash/crc32"

// A mapped file may be damaged at any time after it was verified. So the checksum of each entry is kept in memory, and
// is compared whenever the entry is read with its value.

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// trust records the checksums of a segment whose bytes are known to be right.
func (s *segment) trust() {
	sums := make([]uint32, s.count())
	for i := range sums {
		sums[i], _ = s.sum(i)
	}
	s.sums.Store(&sums)
}

// sum is the checksum of an entry's row, key and value. It is false if a damaged row points outside the segment.
func (s *segment) sum(i int) (uint32, bool) {
	at := headerBytes + rowBytes*i
	if at+rowBytes > len(s.data) {
		return 0, false
	}
	row, begins := s.data[at:][:rowBytes], [2]int{s.keys(), s.values()}
	sum := crc32.Checksum(row, castagnoli)
	for k, begin := range begins {
		if i > 0 {
			begin = int(little.Uint32(s.data[at-8+4*k:]))
		}
		end := int(little.Uint32(row[40+4*k:]))
		if begin > end || end > len(s.data) {
			return 0, false
		}
		sum = crc32.Update(sum, castagnoli, s.data[begin:end])
	}
	return sum, true
}

// checkedEntry is entry for a caller that reads the value. It panics with a Damage if the entry has changed, since
// etcd's interfaces have no error for that.
func (s *segment) checkedEntry(i int) Entry {
	if err := s.check(); err != nil {
		panic(err)
	}
	if sum, ok := s.sum(i); !ok || i >= len(*s.sums.Load()) || sum != (*s.sums.Load())[i] {
		panic(damaged(s.path))
	}
	return s.entry(i)
}
