package edtable

import (
	"encoding/binary"
	"math/bits"

	"filippo.io/edwards25519/field"
)

// The library inverts in constant time, which takes a fifth of a verification. Everything in a verification is public,
// so this file uses the variable-time GCD of Bernstein and Yang ("Fast constant-time gcd computation and modular
// inversion", 2019). Its result is checked, so a defect in it cannot change which signatures are accepted.

// invert sets e to 1/z, or to 0 if z is 0.
func invert(e, z *field.Element) {
	var product, one field.Element
	if *e = gcdInverse(z); product.Multiply(e, z).Equal(one.One()) != 1 {
		e.Invert(z)
	}
}

const (
	limbBits = 62
	limbMask = 1<<limbBits - 1
	// gcdRounds of limbBits division steps suffice for numbers of 255 bits (theorem 11.2 of the paper).
	gcdRounds = 12
	// inverseOf19 is 1/19 modulo 2^62.
	inverseOf19 = 0x06bca1af286bca1b
)

// integer has limbs of limbBits, the least significant first. Only the last one can be negative or larger.
type integer [5]int64

// gcdInverse computes the GCD of the field's prime p and z. Throughout, d·z = f and e·z = g modulo p.
func gcdInverse(z *field.Element) field.Element {
	f, g := integer{limbMask - 18, limbMask, limbMask, limbMask, 127}, integerOf(z)
	d, e, delta := integer{}, integer{1}, 1
	for i := 0; i < gcdRounds && g != (integer{}); i++ {
		var u, v, q, r int64
		delta, u, v, q, r = divisionSteps(delta, f[0], g[0])
		f, g = combine(u, &f, v, &g), combine(q, &f, r, &g)
		d, e = combine(u, &d, v, &e), combine(q, &d, r, &e)
	}
	inverse := d.element()
	if f[4] < 0 { // the GCD is 1 or -1
		inverse.Negate(&inverse)
	}
	return inverse
}

// divisionSteps takes limbBits steps on the lowest limbs of f and g. They turn f into (u·f + v·g)/2^limbBits, and g
// into (q·f + r·g)/2^limbBits.
func divisionSteps(delta int, f, g int64) (next int, u, v, q, r int64) {
	u, r = 1, 1
	for left := limbBits; ; {
		zeros := bits.TrailingZeros64(uint64(g) | 1<<left)
		g, u, v, delta, left = g>>zeros, u<<zeros, v<<zeros, delta+zeros, left-zeros
		if left == 0 {
			return delta, u, v, q, r
		}
		if delta > 0 {
			delta, f, g, u, v, q, r = -delta, g, -f, q, r, -u, -v
		}
		// The next 1-delta steps swap nothing, so up to six are taken at once. f·(f²-2) is -1/f modulo 2^6.
		w := g * f * (f*f - 2) & (1<<min(1-delta, left, 6) - 1)
		g, q, r = g+w*f, q+w*u, r+w*v
	}
}

// combine returns (a·x + b·y)/2^limbBits modulo p. It adds the multiple of p = 2^255-19 that makes the division exact.
func combine(a int64, x *integer, b int64, y *integer) (result integer) {
	m := (a*x[0] + b*y[0]) * inverseOf19 & limbMask
	sum := int128{}.plus(a, x[0]).plus(b, y[0]).plus(m, -19)
	for i := 1; i < 4; i++ {
		sum = sum.carry().plus(a, x[i]).plus(b, y[i])
		result[i-1] = int64(sum.low & limbMask)
	}
	sum = sum.carry().plus(a, x[4]).plus(b, y[4]).plus(m, 1<<(255-4*limbBits))
	result[3], result[4] = int64(sum.low&limbMask), int64(sum.carry().low)
	return result
}

// int128 is a signed integer in two's complement.
type int128 struct{ high, low uint64 }

// plus returns s + a·b.
func (s int128) plus(a, b int64) int128 {
	high, low := bits.Mul64(uint64(a), uint64(b))
	low, carry := bits.Add64(s.low, low, 0)
	return int128{s.high + high + carry - uint64(a>>63&b+b>>63&a), low}
}

// carry returns s without its lowest limb.
func (s int128) carry() int128 {
	return int128{uint64(int64(s.high) >> limbBits), s.high<<(64-limbBits) | s.low>>limbBits}
}

func integerOf(z *field.Element) (x integer) {
	encoded, below := z.Bytes(), uint64(0)
	for i := range 4 {
		word := binary.LittleEndian.Uint64(encoded[8*i:])
		x[i], below = int64((word<<(2*i)|below)&limbMask), word>>(limbBits-2*i)
	}
	x[4] = int64(below)
	return x
}

// element returns x modulo p, in which 2^255 is 19.
func (x *integer) element() (e field.Element) {
	var encoded [32]byte
	for i := range 4 {
		binary.LittleEndian.PutUint64(encoded[8*i:], uint64(x[i]>>(2*i)|x[i+1]<<(limbBits-2*i)))
	}
	decode(&e, &encoded) // it ignores bit 255
	var high field.Element
	top := x[4] >> (255 - 4*limbBits)
	if high.Mult32(high.One(), uint32(19*max(top, -top))); top < 0 {
		high.Negate(&high)
	}
	return *e.Add(&e, &high)
}
