package edtable

import (
	"sync"

	"filippo.io/edwards25519"
)

const (
	tableBits   = 6                             // of a digit
	tableDigits = (253 + tableBits) / tableBits // of a scalar, and its last carry
	tableHalf   = 1 << (tableBits - 1)
)

// table has every multiple of a point that a sum of digits needs: [i][j] is (j+1)·2^(tableBits·i) times the point. The
// standard library doubles the point 252 times for each signature instead.
type table [tableDigits][tableHalf]addend

func newTable(p *edwards25519.Point) *table {
	points := make([]edwards25519.Point, tableDigits*tableHalf)
	for i, unit := 0, new(edwards25519.Point).Set(p); i < len(points); i += tableHalf {
		points[i].Set(unit)
		for j := i + 1; j < i+tableHalf; j++ {
			points[j].Add(&points[j-1], unit)
		}
		unit.Add(&points[i+tableHalf-1], &points[i+tableHalf-1])
	}
	t := new(table)
	for i, a := range addends(points) {
		t[i/tableHalf][i%tableHalf] = a
	}
	return t
}

// multiple is what a table has for the digits of one scalar.
type multiple struct {
	addends  [tableDigits]addend
	negative [tableDigits]bool
	count    int
}

// take copies what k times the table's point is the sum of. How long it takes depends on k, which is no secret.
// A process that slept finds little of the table in its caches: the processor waits for all copies at once, and
// would wait for each addition by itself.
func (m *multiple) take(t *table, k *edwards25519.Scalar) {
	bytes := k.Bytes()
	carry := 0
	m.count = 0
	for i := range t {
		digit := carry
		for b := range tableBits {
			if at := i*tableBits + b; at < 256 {
				digit += int(bytes[at/8]>>(at%8)&1) << b
			}
		}
		if carry = 0; digit > tableHalf {
			digit, carry = digit-2*tableHalf, 1
		}
		if digit == 0 {
			continue
		}
		if m.negative[m.count] = digit < 0; digit < 0 {
			digit = -digit
		}
		m.addends[m.count] = t[i][digit-1]
		m.count++
	}
}

// addTo adds it to a sum.
func (m *multiple) addTo(to *sum) {
	for i := range m.count {
		if m.negative[i] {
			to.subtract(&m.addends[i])
		} else {
			to.add(&m.addends[i])
		}
	}
}

// generator is the table of the point that all keys are multiples of.
var generator = sync.OnceValue(func() *table { return newTable(edwards25519.NewGeneratorPoint()) })
