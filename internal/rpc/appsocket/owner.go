package appsocket

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/proto/frame"
	"github.com/primebft/prime/internal/sys/vnet"
)

// owner is one connection of an application. While it is attached, the goroutine that accepted it sends frames of records, and
// another takes frames of results.
type owner struct {
	server *Server
	sock   vnet.Stream
	in     *bufio.Reader
	frames *frame.Reader // reads from in
	wg     sync.WaitGroup
	start  Position // records are sent from the one after this

	writing  sync.Mutex    // of sock: records and what is asked of snapshots come from different goroutines
	left     chan struct{} // closed when the process has left, or broken a rule
	verdicts chan Verdict  // of the snapshot that it restores

	// Under the server's lock.
	sent     uint64    // what the server's count will be when all that was sent is acknowledged
	newest   int       // version of itself that it knows
	acts     int       // version of which it was told, plus 1; 0: none since it has its state
	extended bool      // it accepts Rules
	rules    int       // of which it was told; 0: none
	reset    bool      // it is to be told the epoch
	gap      *Gap      // it is to be told
	told     bool      // of the server's point
	restores bool      // it restores a snapshot
	snapshot *snapshot // that it writes
	queries  bool      // it answers them
	several  bool      // it accepts Queries
	room     int       // see QueryRoom; 0 counts as 1
	question *question // that it is to answer; nil: none
}

func newOwner(s *Server, sock vnet.Stream) *owner {
	in := bufio.NewReaderSize(sock, 64<<10)
	return &owner{server: s, sock: sock, in: in, frames: frame.NewReader(in, MaxFrame),
		left: make(chan struct{}), verdicts: make(chan Verdict, 1)}
}

// write sends whole frames.
func (o *owner) write(frames []byte) error {
	o.writing.Lock()
	defer o.writing.Unlock()
	_, err := o.sock.Write(frames)
	return err
}

// introduce reads the first frame.
func (o *owner) introduce() (Attach, error) {
	_ = o.sock.SetReadDeadline(time.Now().Add(attachTimeout))
	kind, body, err := o.frames.Next()
	if err != nil {
		return Attach{}, err
	}
	if kind != KindAttach {
		return Attach{}, &Refused{Code: Protocol, Text: "the first frame must be Attach"}
	}
	a, err := ParseAttach(body)
	switch {
	case err != nil:
		return Attach{}, &Refused{Code: Protocol, Text: err.Error()}
	case a.Version != Version:
		return Attach{}, &Refused{Code: Protocol, Text: fmt.Sprintf(
			"the application speaks version %d of the application socket, the replica version %d: use the same release",
			a.Version, Version)}
	}
	_ = o.sock.SetReadDeadline(time.Time{})
	return a, nil
}

// run is the conversation of an attached process. It returns why it ended.
func (o *owner) run() error {
	var why error
	o.wg.Go(func() {
		defer close(o.left)
		why = o.receive()
		_ = o.sock.SetWriteDeadline(time.Now().Add(refusalTimeout)) // whoever is being sent something does not read it
	})
	err := o.send()
	_ = o.sock.SetReadDeadline(time.Now())
	<-o.left
	select {
	case <-o.server.closed:
		return &Refused{Code: Stopped, Text: "the replica is stopping"}
	default:
	}
	if err == nil || errors.As(why, new(*Refused)) {
		err = why
	}
	return err
}

// send sends what there is for the process.
func (o *owner) send() error {
	s := o.server
	var buf []byte
	for {
		var j *jump
		var err error
		s.mu.Lock()
		for {
			if buf, j, err = o.next(buf[:0]); err != nil || j != nil || len(buf) > 0 {
				break
			}
			if !s.wait(o.left) {
				s.mu.Unlock()
				return nil
			}
		}
		s.mu.Unlock()
		switch {
		case err != nil:
		case j != nil:
			err = o.restore(j)
		default:
			err = o.write(buf)
		}
		if err != nil {
			return err
		}
	}
}

// next appends what the process is to be told now, if there is anything: what happened to the stream first, then a frame of records, of
// which the next comes when all of the last have been acknowledged. A jump is a snapshot that it has to restore. The caller holds the
// lock.
func (o *owner) next(buf []byte) ([]byte, *jump, error) {
	s := o.server
	if o.reset {
		buf, o.reset = Reset{s.info.Epoch}.Append(buf), false
	}
	if s.jump != nil {
		j, err := o.follow()
		if j != nil {
			o.restores = true
		}
		if j != nil || err != nil {
			return buf, j, err
		}
	}
	if o.gap != nil {
		buf, o.gap = o.gap.Append(buf), nil
	}
	if s.point != nil && !o.told {
		buf, o.told = s.point.Append(buf), true
	}
	if records := s.sendable(); len(records) > 0 && o.sent <= s.count {
		records = records[:min(len(records), maxRecords)]
		records = records[:frame.Chunk(records, recordsSize)]
		buf, records = o.announceRules(buf, records)
		var err error
		if buf, err = o.act(buf, &records[0]); err != nil {
			return buf, nil, err
		}
		buf = AppendRecords(buf, records) // a copy: the batch is the replica's again once it is acknowledged
		o.sent, s.offered = s.count+uint64(len(records)), PositionOf(&records[len(records)-1])
	}
	buf, err := o.ask(buf)
	return buf, nil, err
}

// receive takes what the process says until it leaves or breaks a rule.
func (o *owner) receive() error {
	for {
		err := o.receiveFrame()
		switch {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			return errors.New("it closed the connection")
		case errors.Is(err, frame.ErrTooLong), errors.Is(err, frame.ErrNoKind):
			return &Refused{Code: Protocol, Text: err.Error()}
		case err != nil:
			return err
		}
	}
}

// receiveFrame reads and handles one frame.
func (o *owner) receiveFrame() error {
	head, err := o.in.Peek(4)
	if err != nil {
		return err
	}
	length := binary.LittleEndian.Uint32(head)
	if length == 0 {
		return frame.ErrNoKind
	}
	head, err = o.in.Peek(5)
	if err != nil {
		return err
	}
	if kind := head[4]; kind == KindResults || kind == KindAnswer {
		_, _ = o.in.Discard(len(head)) // they are buffered
		body := bodyReader{o.in, length - 1}
		if kind == KindResults {
			return o.accept(body)
		}
		return o.answered(body)
	}
	kind, body, err := o.frames.Next()
	if err != nil {
		return err
	}
	if err := o.handle(kind, body); err != nil {
		return violation("%v", err)
	}
	return nil
}

// handle handles a frame that was read as a whole.
func (o *owner) handle(kind byte, body []byte) error {
	switch kind {
	case KindData:
		p, err := ParsePiece(body)
		if err != nil {
			return err
		}
		return o.piece(p)
	case KindRestored:
		v, err := ParseVerdict(body)
		if err != nil {
			return err
		}
		return o.restored(v)
	case KindTaken:
		v, err := ParseVerdict(body)
		if err != nil {
			return err
		}
		return o.taken(v)
	case KindTransfer:
		if len(body) > 0 {
			return errors.New("a request for a transfer point has a body")
		}
		return o.asks()
	case KindAnswered:
		return o.endAnswers(body)
	}
	return fmt.Errorf("unexpected frame of kind %d", kind)
}

// asks asks for a transfer point.
func (o *owner) asks() error {
	o.server.mu.Lock()
	way, request := o.server.way, o.server.request
	o.server.mu.Unlock()
	if way != app.OwnWay {
		return errors.New("a request for a transfer point from an application that does not manage its own state transfer")
	}
	request()
	return nil
}

// restored is what the process says of the snapshot that it was given.
func (o *owner) restored(v Verdict) error {
	o.server.mu.Lock()
	defer o.server.mu.Unlock()
	if !o.restores {
		return errors.New("a restore result for a snapshot that was not sent")
	}
	o.restores = false
	o.verdicts <- v // has room: there is one for each snapshot
	return nil
}

// refuse says why the conversation ends, if the process can be told.
func (o *owner) refuse(err error) {
	var r *Refused
	if !errors.As(err, &r) {
		return
	}
	if r.Code != Stopped {
		o.server.refusals.Do(func() { o.server.log.Warn("application refused", "why", r.Text) })
	}
	_ = o.sock.SetWriteDeadline(time.Now().Add(refusalTimeout))
	_ = o.write(r.Append(nil))
}
