#!/bin/sh
# Records the inputs and decisions of the admission code before the controller in cells of test/overload, and replays
# them on the current code. It needs the git history. Each argument selects a test that runs one cluster. The default is
# a cell for each bottleneck, and two tests for the rules that those cells do not reach.
set -eu
old=a7692d86
[ $# -gt 0 ] || set -- TestOverload/n4-wan-unsigned-application TestOverload/n4-wan-unsigned-disk \
	TestOverload/n4-wan-signed-cpu TestOverload/n4-lan-unsigned-link \
	TestFloodingOrigins TestReducedWindowDoesNotThrottleThePublishedLoad
cd "$(git rev-parse --show-toplevel)"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/old" "$work/recordings"
git archive $old | tar -x -C "$work/old"
patch -s -p1 -d "$work/old" <internal/rpc/admission/testdata/record.patch
go test -C "$work/old" -vet=off -c -o "$work/overload.test" ./test/overload
for test; do
	case $test in TestOverload/*) matrix=true ;; *) matrix=false ;; esac
	(cd "$work/old/test/overload" && GOGC=400 RECORDING="$work/recordings/${test#*/}" \
		"$work/overload.test" -test.v -test.cpu 1 -test.timeout 20m -test.run "^$test\$" -matrix=$matrix)
done
go test ./internal/rpc/admission -count=1 -timeout 20m -v -run '^TestSameDecisions$' -recordings "$work/recordings"
