package config

import "github.com/primebft/prime/internal/sys/address"

// faulty is what package address found, for its caller to place in a file; nil if it found nothing.
func faulty(f *address.Fault) *Problem {
	if f == nil {
		return nil
	}
	return &Problem{What: f.What, Remedy: f.Remedy}
}

func checkName(s string) *Problem { return faulty(address.CheckName(s)) }

// checkAddress accepts host:port where others can reach it.
func checkAddress(s string) *Problem {
	p := faulty(address.Check(s))
	if p != nil && splitAddress(s) == nil {
		p.Remedy += "; listen_peers and listen_clients in node.toml may be wider"
	}
	return p
}

// checkListen accepts nothing at all, or host:port to listen on, the host empty for every address of the machine.
func checkListen(s string) *Problem {
	if s == "" {
		return nil
	}
	return splitAddress(s)
}

// checkAdmin accepts what checkListen does, and AdminOff.
func checkAdmin(s string) *Problem {
	if s == AdminOff {
		return nil
	}
	p := checkListen(s)
	if p != nil {
		p.Remedy += `; or "off"`
	}
	return p
}

// splitAddress accepts host:port.
func splitAddress(s string) *Problem {
	_, _, f := address.Split(s)
	return faulty(f)
}
