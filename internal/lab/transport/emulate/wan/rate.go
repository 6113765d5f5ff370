package wan

// BroadcastRate returns the bytes per second that each of n replicas can send to all of its peers, before any event. It
// is rounded down to whole KiB, but is at least 16 KiB, so that it is a value for limits.origin_rate. It is 0 if the
// profile limits no link.
func (p *Profile) BroadcastRate(n int) int {
	bits := p.Uplink.Bits / int64(max(1, n-1))
	for from := 1; from <= n; from++ {
		for to := 1; to <= n; to++ {
			if link := p.between(from, to).Rate.Bits; from != to && link > 0 && (bits == 0 || link < bits) {
				bits = link
			}
		}
	}
	if bits == 0 {
		return 0
	}
	return int(max(bits/8>>10, 16) << 10)
}
