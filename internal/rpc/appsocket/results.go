package appsocket

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/proto/frame"
)

// bodyReader reads the body of a Results or Answer frame as it arrives. These frames have no size limit: an update
// determines their size, so a refusal would stop the application at every replica, and again in every replay.
type bodyReader struct {
	in   *bufio.Reader
	left uint32 // bytes of the body
}

// violation returns the refusal of a frame that breaks the protocol.
func violation(format string, args ...any) error {
	return &Refused{Code: Protocol, Text: fmt.Sprintf(format, args...)}
}

// consume subtracts the next bytes from the body's length.
func (b *bodyReader) consume(size uint32) error {
	if size > b.left {
		return violation("frame ends too early")
	}
	b.left -= size
	return nil
}

// field reads a few bytes, which are valid until the next read.
func (b *bodyReader) field(size uint32) ([]byte, error) {
	if err := b.consume(size); err != nil {
		return nil, err
	}
	field, err := b.in.Peek(int(size))
	_, _ = b.in.Discard(len(field)) // they are buffered
	return field, err
}

// result reads a result into new memory. It discards one that exceeds MaxResult, and returns reply.TooLarge.
func (b *bodyReader) result(size uint32) ([]byte, error) {
	if err := b.consume(size); err != nil {
		return nil, err
	}
	if size > MaxResult {
		_, err := io.CopyN(io.Discard, b.in, int64(size))
		return reply.TooLarge(), err
	}
	result := make([]byte, size)
	_, err := io.ReadFull(b.in, result)
	return result, err
}

// results reads a Results frame. It calls check before it allocates memory for any result.
func (b *bodyReader) results(check func(first Position, count int) error) (Results, error) {
	head, err := b.field(12 + 4)
	if err != nil {
		return Results{}, err
	}
	c := frame.Read(head)
	first, count := takePosition(&c), c.U32()
	if count == 0 || count > maxRecords || count*4 > b.left {
		return Results{}, violation("a frame must have 1 to %d results, each preceded by its length", maxRecords)
	}
	if err := check(first, int(count)); err != nil {
		return Results{}, err
	}
	results := make([][]byte, count)
	for i := range results {
		size, err := b.field(4)
		if err == nil {
			results[i], err = b.result(binary.LittleEndian.Uint32(size))
		}
		if err != nil {
			return Results{}, err
		}
	}
	if b.left > 0 {
		return Results{}, violation("frame has %d bytes too many", b.left)
	}
	return Results{First: first, Results: results}, nil
}

// answer reads an Answer frame.
func (b *bodyReader) answer() (Answer, error) {
	first, err := b.field(1)
	if err != nil {
		return Answer{}, err
	}
	a := Answer{NoQuery: first[0] == 1, Failed: first[0] == 2}
	if first[0] > 2 || first[0] > 0 && b.left > 0 {
		return Answer{}, violation("an answer to a query must be 0 and the result, or 1 or 2 alone")
	}
	a.Result, err = b.result(b.left)
	return a, err
}

// accept reads a Results frame and acknowledges its records. An incomplete or invalid frame acknowledges none.
func (o *owner) accept(body bodyReader) error {
	s := o.server
	r, err := body.results(func(first Position, count int) error {
		s.mu.Lock()
		defer s.mu.Unlock()
		return o.checkPending(first, count)
	})
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := o.checkPending(r.First, len(r.Results)); err != nil { // Deliver may have returned meanwhile
		return err
	}
	for _, result := range r.Results {
		record := &s.rest()[0]
		s.acknowledge(result)
		s.passed(record)
	}
	s.wake()
	return nil
}

// checkPending checks that results are for the oldest unacknowledged records. The caller holds the server's lock.
func (o *owner) checkPending(first Position, count int) error {
	s := o.server
	if waiting := min(int(o.sent-min(o.sent, s.count)), len(s.rest())); count > waiting {
		return violation("%d results for %d pending records", count, waiting)
	}
	if want := PositionOf(&s.rest()[0]); first != want {
		return violation("results start at %s, expected %s", first, want)
	}
	return nil
}
