#!/bin/sh
# Records the inputs and decisions of the admission code before the controller in cells of test/overload, and replays
# them on the current code. It needs the git history. The arguments are cells; the default is one for each bottleneck.
set -eu
old=a7692d86
[ $# -gt 0 ] || set -- n4-wan-unsigned-application n4-wan-unsigned-disk n4-wan-signed-cpu n4-lan-unsigned-link
cd "$(git rev-parse --show-toplevel)"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/old" "$work/recordings"
git archive $old | tar -x -C "$work/old"
patch -s -p1 -d "$work/old" <internal/rpc/admission/testdata/record.patch
go test -C "$work/old" -vet=off -c -o "$work/overload.test" ./test/overload
for cell; do
	(cd "$work/old/test/overload" && GOGC=400 RECORDING="$work/recordings/$cell" \
		"$work/overload.test" -test.v -test.cpu 1 -test.timeout 20m -test.run "^TestOverload\$/^$cell\$" -matrix)
done
go test ./internal/rpc/admission -count=1 -timeout 20m -v -run '^TestSameDecisions$' -recordings "$work/recordings"
