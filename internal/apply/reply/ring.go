package reply

// chunkSize is how many replies are allocated together. It is a power of two, so that positions can wrap around.
const chunkSize = 256

// position numbers the replies of a ring, modulo 2^32.
type position uint32

// ring is a queue of replies that grows without copying them.
type ring struct {
	chunks      []*[chunkSize]Reply // the first has the oldest reply
	spare       *[chunkSize]Reply
	first, next position
}

func (q *ring) empty() bool { return q.first == q.next }

// at returns a reply that the ring holds.
func (q *ring) at(p position) *Reply {
	return &q.chunks[(p-q.first+q.first%chunkSize)/chunkSize][p%chunkSize]
}

// push adds the newest reply.
func (q *ring) push(r *Reply) position {
	if q.next%chunkSize == 0 {
		if q.spare == nil {
			q.spare = new([chunkSize]Reply)
		}
		q.chunks, q.spare = append(q.chunks, q.spare), nil
	}
	*q.at(q.next) = *r
	q.next++
	return q.next - 1
}

// pop removes the oldest reply.
func (q *ring) pop() {
	*q.at(q.first) = Reply{}
	if q.first++; q.first%chunkSize == 0 {
		q.spare, q.chunks[0] = q.chunks[0], nil
		q.chunks = q.chunks[1:]
	}
}
