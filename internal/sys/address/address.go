// Package address checks the names and the addresses that configuration files have.
package address

import (
	"net"
	"net/netip"
	"strconv"
	"strings"
)

const form = `write "host:port", for example "192.0.2.7:7100" or "[2001:db8::7]:7100"`

// Fault is what is wrong, and what to do.
type Fault struct{ What, Remedy string }

// CheckName accepts names that are safe in logs, file names and certificates; nil if s is one.
func CheckName(s string) *Fault {
	if s == "" || len(s) > 64 || strings.ContainsFunc(s, notHostByte) {
		return &Fault{quote(s) + " is not a name", "use 1 to 64 letters, digits, '-', '_' or '.'"}
	}
	return nil
}

// Check accepts host:port where others can reach it: a host that is not a wildcard and a port that is not 0.
func Check(s string) *Fault {
	host, _, f := Split(s)
	if f != nil {
		return f
	}
	if ip, err := netip.ParseAddr(host); host == "" || err == nil && ip.IsUnspecified() {
		return &Fault{quote(s) + " names no host", "write the address that others connect to"}
	}
	return nil
}

// Split takes host:port apart. A host is an IP address or a DNS name.
func Split(s string) (host string, port int, f *Fault) {
	host, digits, err := net.SplitHostPort(s)
	if err != nil {
		return "", 0, &Fault{quote(s) + " is not an address", form}
	}
	port, err = strconv.Atoi(digits)
	if err != nil || port < 1 || port > 65535 || digits != strconv.Itoa(port) {
		return "", 0, &Fault{quote(digits) + " is not a port", "write a port from 1 to 65535"}
	}
	if host != "" && !ValidHost(host) {
		return "", 0, &Fault{quote(host) + " is not a host", form}
	}
	return host, port, nil
}

// ValidHost reports whether s is an IP address or looks like a DNS name.
func ValidHost(s string) bool {
	if _, err := netip.ParseAddr(s); err == nil {
		// An IPv6 zone may hold any bytes; those that a name may have are enough for an interface.
		_, zone, _ := strings.Cut(s, "%")
		return !strings.ContainsFunc(zone, notHostByte)
	}
	if s == "" || len(s) > 253 || strings.ContainsFunc(s, notHostByte) {
		return false
	}
	labels := strings.Split(strings.TrimSuffix(s, "."), ".")
	for _, label := range labels {
		if label == "" || len(label) > 63 || label[0] == '-' || label[len(label)-1] == '-' {
			return false
		}
	}
	// A name whose last label is a number is a mistyped IPv4 address: 192.168.1.300, 10.0.1.
	_, err := strconv.Atoi(labels[len(labels)-1])
	return err != nil
}

func notHostByte(r rune) bool {
	letter := r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z'
	return !letter && !(r >= '0' && r <= '9') && r != '-' && r != '_' && r != '.'
}

// Same is the form in which two spellings of an address are equal.
func Same(s string) string {
	host, port, err := net.SplitHostPort(s)
	if err != nil {
		return s
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		host = ip.Unmap().String()
	}
	return net.JoinHostPort(strings.ToLower(strings.TrimSuffix(host, ".")), port)
}

// Loopback reports whether an address can only be reached from its own machine.
func Loopback(s string) bool {
	host, _, _ := net.SplitHostPort(s)
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.Unmap().IsLoopback() || strings.EqualFold(host, "localhost")
}

// quote is text from a file, cut to a length that a message can hold.
func quote(s string) string {
	const most = 80
	if r := []rune(s); len(r) > most {
		s = string(r[:most]) + "…"
	}
	return strconv.Quote(s)
}
