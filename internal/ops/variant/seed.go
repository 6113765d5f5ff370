// Package variant builds a program whose code is laid out as a seed says, and measures how much the layouts of two
// programs differ. Behaviour stays the same: only places change.
//
// Only the linker varies the program, so a variant builds in seconds, and Prime's tests apply to it. The compiler's own
// seed (-d=ssa/check/seed) is a debugging aid and recompiles everything, disabling inlining slows the code, and a
// position-independent executable would need the system's loader.
package variant

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"
)

// MaxSeed is the largest seed: programs that read JSON keep larger numbers only nearly.
const MaxSeed = 1<<53 - 1

// NewSeed draws a seed that nobody can guess.
func NewSeed() uint64 {
	for {
		var b [8]byte
		rand.Read(b[:]) // never fails
		if seed := binary.LittleEndian.Uint64(b[:]) & MaxSeed; seed != 0 {
			return seed
		}
	}
}

// The program begins at a multiple of basePage, which is the largest page of the systems here, below mostBase: code for
// amd64 has to be in the first 2 GiB.
const (
	basePage = 64 << 10
	mostBase = 1 << 30
	headers  = 4 << 10 // what the linker puts before the code
)

// layoutFlags are the linker's flags that a seed stands for. A change here changes all variants.
//
// The linker shuffles functions only, and its generator tells 2^31-2 seeds apart. Constants and variables keep their
// order; they move with the program's first address, which can be chosen where the system does not choose it at each
// start.
func layoutFlags(seed uint64, system, arch string) []string {
	sum := sha256.Sum256(fmt.Appendf(nil, "prime variant %d", seed))
	order := 1 + binary.BigEndian.Uint64(sum[:8])%(math.MaxInt32-1)
	flags := []string{fmt.Sprintf("-randlayout=%d", order)}
	if system == "linux" && (arch == "amd64" || arch == "arm64") {
		const least = 64 // the usual first address of amd64, and above that of arm64
		page := least + binary.BigEndian.Uint64(sum[8:16])%(mostBase/basePage-least)
		flags = append(flags, fmt.Sprintf("-T=%#x", page*basePage+headers))
	}
	return flags
}
