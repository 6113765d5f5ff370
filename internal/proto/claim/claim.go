// Package claim defines the update with which a process becomes the only user of a block of its key's sequence numbers
// (docs/adr/0094-outcomes.md). It has the block's first number and a random payload, so the reply shows which process
// has won. Claims exist only with feature.SharedKeys.
package claim

// Block is how many numbers a block has, including that of its claim. Blocks begin at its multiples.
const Block = 4096

// Nonce is the random part of a claim.
type Nonce [16]byte

const prefix = "prime-claim-v1\x00\x00"

// Size is the length of a claim's payload.
const Size = len(prefix) + len(Nonce{})

// Payload returns the payload of a claim.
func Payload(nonce Nonce) []byte { return append([]byte(prefix), nonce[:]...) }

// Is reports whether an update is a claim. An update with an owned number never is, whatever its payload.
func Is(seq uint64, payload []byte) bool {
	return seq == First(seq) && len(payload) == Size && string(payload[:len(prefix)]) == prefix
}

// First returns the first number of the block that contains seq.
func First(seq uint64) uint64 { return seq - seq%Block }

// Topic identifies the numbers whose replies a connection subscribes to together. A block has two topics, its claim and
// all other numbers, so that the loser of a claim does not receive the winner's results.
type Topic uint64

// TopicOf returns the topic of a number.
func TopicOf(seq uint64) Topic { return Topic(First(seq) + min(seq%Block, 1)) }
