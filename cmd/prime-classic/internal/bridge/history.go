package bridge

import (
	"bytes"
	"encoding/binary"

	"github.com/primebft/prime/cmd/prime-classic/internal/ipc"
)

// Everything in this file must give the same result on all replicas, and in all releases.

// stampMark starts a stamped update. The number of system resets and the datagram follow.
const stampMark = "\x00resets\x00"

func stamp(resets uint64, datagram []byte) []byte {
	return append(binary.LittleEndian.AppendUint64([]byte(stampMark), resets), datagram...)
}

// highest holds the update with the highest number, by origin and sender. Its signature has not been checked.
type highest [ipc.MaxServers + 1][ipc.MaxSender + 1][]byte

// history is the replicated state that separates updates by system resets. Application version 0 has none.
type history struct {
	began     uint64 // state.Resets when the history began, which is implied for updates without a stamp
	resetTime int64  // ordered time of the last system reset
	current   highest
	earlier   highest // from before the last system reset
}

func (h *history) unstamp(payload []byte) (resets uint64, datagram []byte) {
	if rest, ok := bytes.CutPrefix(payload, []byte(stampMark)); ok && len(rest) >= 8 {
		return binary.LittleEndian.Uint64(rest), rest[8:]
	}
	return h.began, payload
}

func (h *history) add(origin int, datagram []byte) {
	if sender, number, ok := ipc.PeekUpdate(datagram); ok {
		kept := &h.current[origin][sender]
		if _, old, ok := ipc.PeekUpdate(*kept); !ok || number > old {
			*kept = append((*kept)[:0], datagram...)
		}
	}
}

// reset replaces the earlier updates. A correct origin introduces a lower number only if the sender has a new key.
func (h *history) reset(now int64) {
	for origin := range h.current {
		for sender, datagram := range &h.current[origin] {
			if datagram != nil {
				h.earlier[origin][sender] = datagram
			}
		}
	}
	h.current, h.resetTime = highest{}, now
}

const (
	historyHeader  = 16
	entryHeader    = 5 // table, origin, sender and two bytes of length
	maxHistorySize = historyHeader + 2*ipc.MaxServers*(ipc.MaxSender+1)*(entryHeader+ipc.MaxDatagram)
)

func (h *history) tables() []*highest { return []*highest{&h.current, &h.earlier} }

func (h *history) appendTo(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(b, h.began), uint64(h.resetTime))
	for i, table := range h.tables() {
		for origin := range table {
			for sender, datagram := range &table[origin] {
				if datagram != nil {
					b = append(b, byte(i), byte(origin), byte(sender))
					b = append(binary.LittleEndian.AppendUint16(b, uint16(len(datagram))), datagram...)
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
	h = &history{began: binary.LittleEndian.Uint64(data), resetTime: int64(binary.LittleEndian.Uint64(data[8:]))}
	for b := data[historyHeader:]; len(b) >= entryHeader; {
		end := entryHeader + int(binary.LittleEndian.Uint16(b[3:]))
		if b[0] > 1 || b[1] > ipc.MaxServers || b[2] > ipc.MaxSender || end > len(b) {
			return nil, false
		}
		h.tables()[b[0]][b[1]][b[2]], b = bytes.Clone(b[entryHeader:end]), b[end:]
	}
	return h, bytes.Equal(h.appendTo(nil), data)
}
