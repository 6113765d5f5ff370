package clusterdir

import (
	"bytes"
	"crypto"
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/sys/errkind"
	"github.com/primebft/prime/internal/sys/fsutil"
)

// ErrNotOperator is the kind of error for a key that may not sign for a cluster.
var ErrNotOperator = errors.New("not an operator of this cluster")

// ErrNoOperators means that no key may sign a change.
var ErrNoOperators = errkind.Mark(errors.New(
	"the cluster has no operators, so it cannot be reconfigured; run prime operators at every replica"), ErrNotOperator)

// MaySign refuses a key that does not belong to an operator.
func MaySign(operators *reconfig.Operators, key crypto.PublicKey) error {
	if operators == nil {
		return ErrNoOperators
	}
	for _, k := range operators.Keys {
		if k.Equal(key) {
			return nil
		}
	}
	return errkind.Invalid(fmt.Errorf("--operator-key: %x is not an operator of this cluster; use an operator's key",
		key), ErrNotOperator)
}

// Install writes operators into a directory that has none, or has the same ones.
func Install(dir string, operators reconfig.Operators) error {
	path := filepath.Join(dir, reconfig.OperatorsFile)
	there, err := reconfig.ReadOperators(dir)
	switch {
	case err == nil && bytes.Equal(there.Encode(), operators.Encode()):
		return nil
	case err == nil:
		return &config.Problem{File: path, What: "other operators are already installed, and were not modified",
			Remedy: "replace them with prime change --add-operator and --remove-operator"}
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	return fsutil.Replace(path, operators.Encode())
}

// OperatorDifferences compares the operators of two epochs. It returns nothing if either are unknown.
func OperatorDifferences(was, is *reconfig.Operators) (found []config.Difference) {
	if was == nil || is == nil || len(was.Keys) == 0 || len(is.Keys) == 0 {
		return nil
	}
	if was.Quorum != is.Quorum {
		found = append(found, config.Difference{Setting: "operators.quorum", From: fmt.Sprint(was.Quorum),
			To: fmt.Sprint(is.Quorum)})
	}
	lacks := func(o *reconfig.Operators, key ed25519.PublicKey) bool {
		return !slices.ContainsFunc(o.Keys, func(k ed25519.PublicKey) bool { return k.Equal(key) })
	}
	for _, key := range was.Keys {
		if lacks(is, key) {
			found = append(found, config.Difference{Setting: "operators", From: hex.EncodeToString(key)})
		}
	}
	for _, key := range is.Keys {
		if lacks(was, key) {
			found = append(found, config.Difference{Setting: "operators", To: hex.EncodeToString(key)})
		}
	}
	return found
}
