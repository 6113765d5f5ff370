package main

import (
	"crypto/ed25519"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/threshold/bls"
)

// dealCmd is prime deal.
type dealCmd struct {
	Dir   string   `required:"" placeholder:"DIR" help:"Replica directory created by prime keygen --proof bls."`
	F     int      `default:"1" help:"Number of Byzantine replicas to tolerate."`
	K     int      `default:"0" help:"Number of additional unavailable replicas to tolerate."`
	JSON  bool     `name:"json" help:"Print the result as JSON."`
	Files []string `arg:"" name:"file" help:"Public key files of all replicas, including this one."`
}

// Help is shown below the flags.
func (*dealCmd) Help() string {
	return `Performs this replica's part of the distributed key generation for a cluster with threshold signatures
(--proof bls), so that no machine ever holds all key shares. Writes DIR/rI.dealing.pem. Copy that file to every
machine, then run prime join on each with all public key files and all dealings. A dealing is valid only for these
public key files and this f and k, and every machine must receive the same dealings.

Example, on the second of four machines:
  prime keygen --dir /var/lib/prime/r2 --id 2 --host 192.0.2.2 --proof bls
  prime deal --dir /var/lib/prime/r2 --f 1 --k 0 public/*.public.toml
  prime join --dir /var/lib/prime/r2 --f 1 --k 0 --proof bls public/*.public.toml dealings/*.dealing.pem`
}

// Run deals.
func (c *dealCmd) Run(g *globals) error {
	sizes, err := group.New(c.F, c.K)
	if err != nil {
		return usageError(fmt.Errorf("--f, --k: %w", err))
	}
	key, err := config.FirstKey(c.Dir)
	if err != nil {
		return err
	}
	members, err := config.ReadMembers(c.Files)
	if err != nil {
		return err
	}
	if len(members) != sizes.N() || members[len(members)-1].ID != sizes.N() { // ids differ, so they are 1 to n
		return usageError(fmt.Errorf(
			"got %d public key files, but f = %d and k = %d need those of r1 to r%d; specify exactly one file for each replica",
			len(members), c.F, c.K, sizes.N()))
	}
	self := slices.IndexFunc(members, func(r config.Replica) bool { return r.PublicKey.Equal(key.Public()) })
	if self < 0 {
		return usageError(fmt.Errorf(
			"the public key of %s is in none of the public key files; include this replica's own file",
			filepath.Join(c.Dir, config.KeyFile)))
	}
	dealing, err := ceremony(sizes.Quorum(), members).Deal(self+1, key)
	if err != nil {
		return usageError(err)
	}
	path, err := config.WriteDealing(c.Dir, self+1, dealing)
	if err != nil {
		return err
	}
	if c.JSON {
		return g.printJSON(struct {
			ID   int    `json:"id"`
			File string `json:"dealing_file"`
		}{self + 1, path})
	}
	fmt.Fprintf(g.out, "created the dealing of r%d\ncopy this file to every machine, then run prime join --proof bls "+
		"on each: %s\n", self+1, path)
	return nil
}

// ceremony is how these members make their key shares.
func ceremony(quorum int, members []config.Replica) bls.Ceremony {
	c := bls.Ceremony{Quorum: quorum}
	for _, m := range members {
		c.Members = append(c.Members, bls.Member{Public: m.PublicKey, Dealing: m.DealingKey})
	}
	return c
}

// finishing adds up the dealings in files.
func finishing(files []string) config.SharesFunc {
	return func(quorum int, members []config.Replica, self int, key ed25519.PrivateKey) ([][]byte, []byte, error) {
		var dealings [][]byte
		for _, file := range files {
			b, err := config.ReadDealing(file)
			if err != nil {
				return nil, nil, err
			}
			dealings = append(dealings, b)
		}
		s, err := ceremony(quorum, members).Finish(self, key, dealings)
		if err != nil {
			return nil, nil, usageError(err)
		}
		return s.Public, s.Secret, nil
	}
}

// dealings takes the files of dealings out of a list of files.
func dealings(files []string) (public, dealt []string) {
	for _, f := range files {
		if strings.HasSuffix(f, config.DealingFile) {
			dealt = append(dealt, f)
		} else {
			public = append(public, f)
		}
	}
	return public, dealt
}
