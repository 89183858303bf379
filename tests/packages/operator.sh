#!/usr/bin/env bash
# An operator with the .deb: ships a file, looks for a line, reads the manual; the service's unit is
# right.
. "$(dirname "$0")/person"

dpkg-deb -x "$packages"/logdrive_*_"$(dpkg --print-architecture)".deb root
printf 'first\nERROR second\n' | gzip >app.log.1.gz
# With the default name, `verify` would also judge this host's other runs of `ship`.
root/usr/bin/logdrive ship --to "receivers://$address/app?name=operator-$$" app.log.1.gz
[ "$(root/usr/bin/logdrive cat received | grep ERROR)" = 'ERROR second' ]
root/usr/bin/logdrive verify received
MANPATH=$work/root/usr/share/man man logdrive-ship | grep 'deadline' >/dev/null
MANPATH=$work/root/usr/share/man man logdrive-run | grep 'errors-only' >/dev/null
bash -c '. root/usr/share/bash-completion/completions/logdrive; complete -p logdrive'
root/usr/bin/logdrive sidecar --config root/etc/logdrive/sidecar.toml --check
if command -v systemd-analyze >/dev/null; then
    units=(root/usr/lib/systemd/system/logdrive{,-sidecar}.service)
    sed -i "s|/usr/bin/logdrive|$work/root&|" "${units[@]}"
    systemd-analyze verify --man=no "${units[@]}"
fi
