#!/bin/sh
set -e
if ! getent passwd prime >/dev/null; then
	useradd --system --user-group --home-dir /var/lib/prime --no-create-home --shell /usr/sbin/nologin prime
fi
# The folder is not the package's, so that removing the package never touches it.
[ -d /var/lib/prime ] || install -d -m 0755 -o prime -g prime /var/lib/prime
[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload
running=$(systemctl list-units --plain --no-legend --state=active 'prime@*' | cut -d ' ' -f 1 | tr '\n' ' ')
if [ -n "$running" ]; then
	echo "Prime is installed. What runs goes on with the former version until you restart it: $running"
	echo "Restart one replica of the cluster at a time, and the next one when prime status says that it is running:"
	for unit in $running; do echo "  systemctl restart $unit"; done
fi
