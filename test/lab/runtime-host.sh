#!/bin/bash
# runtime-host.sh podman|incus FOLDER: that program with an image `tiny`, in namespaces, control groups and folders of its own. Needs root.
# Prints "ready"; then `FOLDER/inside COMMAND` runs there. All of it ends with standard input.
set -euo pipefail
kind=$1 folder=$2
# node_modules/.bin has another nft.
PATH=/usr/sbin:/usr/bin:/sbin:/bin

# Unpacked, never installed: the packages would start services.
fetch_incus() {
  local apt=$folder/apt suite
  suite=$(. /etc/os-release && echo "$VERSION_CODENAME")
  mkdir -p "$apt"/{lists,archives}/partial
  printf 'deb http://deb.debian.org/debian %s main\n' "$suite" "$suite-backports" >"$apt/sources.list"
  set -- -qq -o "Dir::Etc::sourcelist=$apt/sources.list" -o Dir::Etc::sourceparts=- -o "Dir::State::lists=$apt/lists" \
    -o "Dir::Cache=$apt" -o Debug::NoLocking=1
  apt-get "$@" update
  apt-get "$@" install --download-only --no-install-recommends incus-base
  for package in "$apt"/archives/*.deb; do [[ $package == */lxcfs_* ]] || dpkg-deb -x "$package" "$folder/upper"; done
}

if [[ ${3:-} != inside ]]; then
  mkdir -p "$folder"/{upper,work}/{usr,etc,var,root}
  [[ $kind != incus ]] || fetch_incus >&2
  groups=()
  trap 'for group in "${groups[@]}"; do find "$group" -depth -type d -delete; done' EXIT
  while IFS=: read -r _ controllers path; do
    filter=(-t cgroup2)
    [[ -z $controllers ]] || filter=(-t cgroup -O "$controllers")
    point=$(findmnt -fno TARGET "${filter[@]}") || continue
    group=$point$path/godwit-runtime-$$
    mkdir "$group" && groups+=("$group")
    [[ $controllers != cpuset ]] || for key in cpus mems; do cat "$group/../cpuset.$key" >"$group/cpuset.$key"; done
    echo "$point ${filter[*]/-O/-o}" >>"$folder/hierarchies"
  done </proc/self/cgroup
  join="for group in ${groups[*]}; do echo \$\$ >\$group/cgroup.procs; done"
  printf '#!/bin/sh\n%s\nexec nsenter -t "$(cat %s)" -m -n -p -u -i -C "$@"\n' "$join" "$folder/pid" >"$folder/inside"
  chmod 755 "$folder/inside"
  sh -c "$join"'; exec unshare -m -n -p -u -i -C --kill-child "$@"' - bash "$0" "$kind" "$folder" inside
  exit
fi

read -r pid _ </proc/self/stat
echo "$pid" >"$folder/pid"
mount -t proc proc /proc
mount -t sysfs sysfs /sys
for point in /sys/fs/cgroup /run /dev/shm; do mount -t tmpfs -o mode=755 tmpfs $point; done
while read -r point options; do mkdir -p "$point" && mount $options cgroup "$point"; done <"$folder/hierarchies"
for top in usr etc var root; do
  mount -t overlay -o "lowerdir=/$top,upperdir=$folder/upper/$top,workdir=$folder/work/$top" overlay /$top
done
for point in /var/lib/{containers,incus}; do mkdir -p $point && mount -t tmpfs -o mode=711 tmpfs $point; done

cd "$folder"
mkdir -p rootfs/{bin,sbin,dev,proc,sys,etc}
cp /bin/busybox rootfs/bin/
for name in sh sleep; do ln -s busybox rootfs/bin/$name; done
# Podman asks /sbin/init to end as it would systemd, with signal 37.
printf '#!/bin/sh\ntrap "exit 0" TERM PWR 37\nwhile :; do sleep 1000 & wait; done\n' >rootfs/sbin/init
chmod 755 rootfs/sbin/init
if [[ $kind == podman ]]; then
  printf '[storage]\ndriver="vfs"\nrunroot="/run/containers/storage"\ngraphroot="/var/lib/containers/storage"\n' >/etc/containers/storage.conf
  printf '[containers]\nnetns="none"\ndefault_ulimits=["nofile=1024:1024","nproc=4096:4096"]\n[engine]\ncgroup_manager="cgroupfs"\nevents_logger="file"\nruntime="runc"\n' >/etc/containers/containers.conf
  tar -C rootfs -c . | podman import --quiet --change 'CMD ["/sbin/init"]' - localhost/tiny
else
  echo root:1000000:65536 | tee /etc/subuid >/etc/subgid
  printf 'architecture: %s\ncreation_date: 1\n' "$(uname -m)" >metadata.yaml
  tar -czf tiny.tar.gz metadata.yaml rootfs
  PATH=/usr/libexec/incus:$PATH incusd >incusd.log 2>&1 &
  incus admin waitready --timeout 120
  incus storage create default dir
  incus profile device add default root disk path=/ pool=default
  incus image import --quiet tiny.tar.gz --alias tiny
fi >&2 </dev/null
echo ready
# This shell stays, to reap orphans.
cat >/dev/null
exit 0
