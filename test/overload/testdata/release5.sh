#!/bin/sh
# Runs today's overload check or test of prices on the source of release 5.
# The arguments are the package's directory, and then those of `go test`.
# release5.patch adds only the hook of the CPU model.
set -eu
package=$1
shift
commit=c437ab510f83e8c4d1d5f69c5eb0ab74777a60a9
cd "$(dirname "$0")/../../.."
if ! git cat-file -e $commit; then
	echo "release 5 is not in this copy of the repository: run git fetch --unshallow" >&2
	exit 2
fi
copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
git archive $commit | tar -x -C "$copy"
check=$(printf 'test/overload/%s_test.go ' baseline cell cluster load machine overload)
tar -cf - $check test/overload/testdata internal/sim/experiment/price_*_test.go internal/sim/testdata/prices-*.txt \
	internal/lab/machine internal/lab/testcluster internal/lab/wait internal/sim/memnet internal/sim/vtime \
	internal/crypto/sign/simulated.go internal/conf/capacity/capacity.go | tar -x -C "$copy"
sed 's/^package cpu$/package experiment/' internal/sim/cpu/work.go >"$copy/internal/sim/experiment/work.go"
cd "$copy"
git init -q
git apply test/overload/testdata/release5.patch
"${GO:-go}" test -C "$package" -trimpath -vet=off "$@"
