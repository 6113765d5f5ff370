package proxy

import (
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
)

// ticketKey authenticates tickets. It depends only on the client key and the cluster, so all proxies that share them
// accept each other's tickets. Callers store tickets, so the format must never change.
type ticketKey []byte

func newTicketKey(key ed25519.PrivateKey, cluster [32]byte) (ticketKey, error) {
	return hkdf.Key(sha256.New, key.Seed(), cluster[:], "prime-proxy-ticket-v1", sha256.Size)
}

// issue returns the ticket that binds a sequence number to a payload.
func (k ticketKey) issue(number uint64, payload []byte) string {
	mac := hmac.New(sha256.New, k)
	mac.Write(binary.BigEndian.AppendUint64(nil, number))
	mac.Write(payload)
	return fmt.Sprintf("%d-%.16x", number, mac.Sum(nil))
}

// check returns the sequence number of a ticket, if the ticket was issued for this payload.
func (k ticketKey) check(ticket string, payload []byte) (number uint64, ok bool) {
	digits, _, _ := strings.Cut(ticket, "-")
	number, err := strconv.ParseUint(digits, 10, 64)
	return number, err == nil && hmac.Equal([]byte(ticket), []byte(k.issue(number, payload)))
}
