package bridge

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/primebft/prime/cmd/prime-classic/internal/ipc"
)

// Everything in this file must give the same result on all replicas, and in all releases.

// stampMark starts a stamped update. The number of system resets and the datagram follow.
const stampMark = "\x00resets\x00"

func stamp(resets uint64, datagram []byte) []byte {
	return append(binary.LittleEndian.AppendUint64([]byte(stampMark), resets), datagram...)
}

// evidence holds two updates by origin and sender, whose signatures have not been checked.
type evidence [ipc.MaxServers + 1][ipc.MaxSender + 1][slots][]byte

const (
	highest = iota // the update with the highest number
	lower          // the latest one with a lower number, which counts if the key of the highest has been replaced
	slots
)

// history is the replicated state that separates updates by system resets. Application version 0 has none.
type history struct {
	header
	current evidence
	earlier evidence // from before the last system reset
}

// header is the part of a history that has a fixed size.
type header struct {
	Began     uint64                     // state.Resets when the history began, which is implied for updates without a stamp
	ResetTime int64                      // ordered time of the last system reset
	Inherited [ipc.MaxSender + 1]uint64  // by sender, a number that it had reached when the history began
	Keys      [ipc.MaxServers + 1]uint64 // by origin, the fingerprint to which member.Newest belongs
}

// newHistory continues from version 0, which keeps no signatures. A number therefore counts only if f+1 origins have
// reached it.
func newHistory(s *state, f int) *history {
	h := &history{header: header{Began: s.Resets}}
	for id := range s.Members {
		h.Keys[id] = s.Members[id].Fingerprint
	}
	for sender := range h.Inherited {
		var numbers [len(s.Members)]uint64
		for id := range s.Members {
			numbers[id] = s.Members[id].Newest[sender]
		}
		slices.Sort(numbers[:])
		h.Inherited[sender] = numbers[len(numbers)-1-f]
	}
	return h
}

// inherited reports whether a sender had used a number before the history began. A new key cannot revoke that, and
// lower incarnations can be new after a clock was set back. So only one incarnation counts, which a restart ends.
func (h *history) inherited(sender uint32, number uint64) bool {
	last := h.Inherited[sender]
	return number>>32 == last>>32 && number <= last
}

// adoptKeys clears member.Newest of the origins that have changed to a fingerprint. It requires a quorum with that
// fingerprint, or a faulty origin could lift its limit on old updates at will.
func (h *history) adoptKeys(s *state, fingerprint uint64, quorum int) {
	var ids []int
	for id := range s.Members {
		if s.Members[id].Fingerprint == fingerprint {
			ids = append(ids, id)
		}
	}
	if fingerprint == 0 || len(ids) < quorum { // unused IDs have fingerprint 0
		return
	}
	for _, id := range ids {
		if h.Keys[id] != fingerprint {
			h.Keys[id] = fingerprint
			clear(s.Members[id].Newest[:])
		}
	}
}

func (h *history) unstamp(payload []byte) (resets uint64, datagram []byte) {
	if rest, ok := bytes.CutPrefix(payload, []byte(stampMark)); ok && len(rest) >= 8 {
		return binary.LittleEndian.Uint64(rest), rest[8:]
	}
	return h.Began, payload
}

func (h *history) add(origin int, datagram []byte) {
	if sender, number, ok := ipc.PeekUpdate(datagram); ok {
		kept := &h.current[origin][sender]
		if _, old, ok := ipc.PeekUpdate(kept[highest]); !ok || number > old {
			kept[highest] = append(kept[highest][:0], datagram...)
		} else if number < old {
			kept[lower] = append(kept[lower][:0], datagram...)
		}
	}
}

// reset replaces the earlier updates. A correct origin introduces a lower number only if the sender has a new key.
func (h *history) reset(now int64) {
	for origin := range h.current {
		for sender, kept := range &h.current[origin] {
			if kept[highest] != nil {
				h.earlier[origin][sender] = kept
			}
		}
	}
	h.current, h.ResetTime = evidence{}, now
}

const (
	historyHeader  = 8 * (2 + ipc.MaxSender + 1 + ipc.MaxServers + 1)
	entryHeader    = 5 // table and slot, origin, sender and two bytes of length
	maxHistorySize = historyHeader + 2*slots*ipc.MaxServers*(ipc.MaxSender+1)*(entryHeader+ipc.MaxDatagram)
)

func (h *history) tables() []*evidence { return []*evidence{&h.current, &h.earlier} }

func (h *history) appendTo(b []byte) []byte {
	b, _ = binary.Append(b, binary.LittleEndian, &h.header) // cannot fail for a fixed size
	for i, table := range h.tables() {
		for origin := range table {
			for sender, kept := range &table[origin] {
				for slot, datagram := range kept {
					if datagram != nil {
						b = append(b, byte(i*slots+slot), byte(origin), byte(sender))
						b = append(binary.LittleEndian.AppendUint16(b, uint16(len(datagram))), datagram...)
					}
				}
			}
		}
	}
	return b
}

// parseHistory is the inverse of appendTo. It returns nil for empty data.
func parseHistory(data []byte) (h *history, ok bool) {
	if len(data) < historyHeader || len(data) > maxHistorySize {
		return nil, len(data) == 0
	}
	h = new(history)
	if _, err := binary.Decode(data, binary.LittleEndian, &h.header); err != nil {
		return nil, false
	}
	for b := data[historyHeader:]; len(b) >= entryHeader; {
		end := entryHeader + int(binary.LittleEndian.Uint16(b[3:]))
		if b[0] >= 2*slots || b[1] > ipc.MaxServers || b[2] > ipc.MaxSender || end > len(b) {
			return nil, false
		}
		h.tables()[b[0]/slots][b[1]][b[2]][b[0]%slots], b = bytes.Clone(b[entryHeader:end]), b[end:]
	}
	return h, bytes.Equal(h.appendTo(nil), data)
}
