package edtable

import (
	"sync"

	"filippo.io/edwards25519"
	"filippo.io/edwards25519/field"
)

// The library adds points of any form, in ten multiplications and with a check of each. What is in a table has a form
// that takes seven. The formulas are those of Hisil, Wong, Carter and Dawson for a = -1 (2008), as the library uses
// them.

// addend is a point of a table: y+x, y-x and 2dxy. They are encoded, so that they occupy only two cache lines.
type addend struct{ plus, minus, product [32]byte }

// doubleD is twice the constant d of the curve, which is -121665/121666.
var doubleD = sync.OnceValue(func() *field.Element {
	one := new(field.Element).One()
	d := new(field.Element).Invert(new(field.Element).Mult32(one, 121666))
	d.Negate(d.Mult32(d, 121665))
	return d.Add(d, d)
})

// addends makes an addend of each point. It inverts only the product of all z: the inverse of each is that times the
// other ones (Montgomery's trick).
func addends(points []edwards25519.Point) []addend {
	list, before := make([]addend, len(points)), make([]field.Element, len(points))
	product := new(field.Element).One()
	for i := range points {
		_, _, z, _ := points[i].ExtendedCoordinates()
		before[i].Set(product)
		product.Multiply(product, z)
	}
	inverse := new(field.Element).Invert(product)
	for i := len(points) - 1; i >= 0; i-- {
		x, y, z, _ := points[i].ExtendedCoordinates()
		own := new(field.Element).Multiply(inverse, &before[i])
		inverse.Multiply(inverse, z)
		x.Multiply(x, own)
		y.Multiply(y, own)
		var e field.Element
		copy(list[i].plus[:], e.Add(y, x).Bytes())
		copy(list[i].minus[:], e.Subtract(y, x).Bytes())
		copy(list[i].product[:], e.Multiply(x.Multiply(x, y), doubleD()).Bytes())
	}
	return list
}

// sum is a point to which addends are added: x/z and y/z, and t is xy/z.
type sum struct{ x, y, z, t field.Element }

// sumOf returns the encoded sum of terms.
func sumOf(terms []term) [32]byte {
	prefetch(terms)
	var s sum
	s.y.One()
	s.z.One()
	for _, t := range terms {
		s.add(t)
	}
	return s.encode()
}

// decode sets e to an encoded value, and returns e.
func decode(e *field.Element, value *[32]byte) *field.Element {
	_, _ = e.SetBytes(value[:]) // it fails only for another length
	return e
}

func (s *sum) add(t term) {
	plus, minus := &t.plus, &t.minus
	if t.negative { // the negated point's x has the other sign
		plus, minus = minus, plus
	}
	var a, b, c, d, e, f, g, h field.Element
	a.Multiply(a.Subtract(&s.y, &s.x), decode(&e, minus))
	b.Multiply(b.Add(&s.y, &s.x), decode(&f, plus))
	c.Multiply(&s.t, decode(&g, &t.product))
	d.Add(&s.z, &s.z)
	e.Subtract(&b, &a)
	h.Add(&b, &a)
	if t.negative {
		f.Add(&d, &c)
		g.Subtract(&d, &c)
	} else {
		f.Subtract(&d, &c)
		g.Add(&d, &c)
	}
	s.x.Multiply(&e, &f)
	s.y.Multiply(&g, &h)
	s.t.Multiply(&e, &h)
	s.z.Multiply(&f, &g)
}

// encode is the point as keys and signatures have it.
func (s *sum) encode() (b [32]byte) {
	var z, x, y field.Element
	invert(&z, &s.z)
	copy(b[:], y.Multiply(&s.y, &z).Bytes())
	b[31] |= byte(x.Multiply(&s.x, &z).IsNegative() << 7)
	return b
}
