#!/bin/sh
set -e
# Replicas run as the user prime, and etcd frontends as prime-etcd. The user or the group may exist already.
for user in prime prime-etcd; do
	if ! getent passwd $user >/dev/null; then
		getent group $user >/dev/null || groupadd --system $user
		useradd --system --gid $user --home-dir /var/lib/$user --no-create-home --shell /usr/sbin/nologin $user
	fi
	# The package does not own the directory, so that removing the package never touches it.
	[ -d /var/lib/$user ] || install -d -m 0755 -o $user -g "$(id -g $user)" /var/lib/$user
done
[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload
running=$(systemctl list-units --plain --no-legend --state=active 'prime@*' 'prime-etcd-*@*' 'prime-classic@*' |
	cut -d ' ' -f 1)
if [ -n "$running" ]; then
	echo "Prime is installed. These services run the previous version until you restart them."
	echo "Restart one replica of the cluster at a time, and the next one when prime status --wait succeeds for it:"
	for unit in $running; do echo "  systemctl restart $unit"; done
fi
