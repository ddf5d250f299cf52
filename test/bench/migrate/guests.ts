/**
 * The guests that move: a Debian server with a database, used until its memory is full, and the tiny guest that counts, with
 * something that writes to its memory or to its disk. Each writes a number to its serial port every 10 ms.
 */
import { execFile } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { until } from '../../e2e/support.ts'
import type { Busy } from '../../guest/boot-sector.ts'
import { buildGuestImage } from '../../guest/guest.ts'
import { serverImage } from '../../guest/server-image.ts'

const MIB = 1024 ** 2
/** The log of a server grows to a MiB before it is ready. */
const LOOK_MS = 500

type Load = 'inserts' | 'pgbench' | Busy
export type Guest = {
  readonly name: string
  readonly load: Load
  /** A qcow2 or raw file. */
  readonly image: string
  readonly memoryMiB: number
  readonly userData?: string
  /** Finds the number of a heartbeat. */
  readonly beat: string
  /** In what it prints when it has started. */
  readonly starting: string
  /** Printed when it is as it shall be measured. */
  readonly ready: string
  readonly readyMs: number
}

/** Data behind the counting guest, which does not compress. Both ends have it before the move. */
const DATA_MIB = 64

export async function countingGuest(
  folder: string,
  load: Busy,
  { mib = 256, dataMiB = DATA_MIB, seed = 1 } = {},
): Promise<Guest> {
  const image = join(folder, `counting-${load}-${mib}-${seed}.raw`)
  await buildGuestImage(image, { bytes: mib * MIB, randomBytes: dataMiB * MIB, seed, busy: load })
  return {
    name: 'counting 64 MiB',
    load,
    image,
    memoryMiB: 64,
    beat: '^godwit-guest count=(\\d+)\\r?$',
    starting: 'godwit-guest boot',
    ready: 'godwit-guest count=',
    readyMs: 120_000,
  }
}

export async function debianServer(load: 'inserts' | 'pgbench', memoryMiB: number): Promise<Guest> {
  return {
    name: `debian ${memoryMiB} MiB`,
    load,
    image: await serverImage(),
    memoryMiB,
    userData: USER_DATA.replaceAll('LOAD', load),
    beat: '~(\\d+)\\r?$',
    starting: 'heartbeat starts',
    ready: 'bench: ready',
    readyMs: 40 * 60_000,
  }
}

/** The server, with `usedMiB` of its memory in use: its own files in the page cache, and for the rest data that is on no disk. */
export async function fullServer(usedMiB: number): Promise<Guest> {
  const server = await debianServer('inserts', usedMiB + 256)
  const userData = USER_DATA.replace(
    /^su postgres -c "createdb[^]*?(?=^systemctl daemon-reload)/m,
    () => FILL,
  )
  return { ...server, userData: userData.replaceAll('LOAD', 'inserts').replace('USED_MIB', String(usedMiB)) }
}

/** Each copy of the files begins with a byte more, so that none of its pages is a block of the disk or another page. */
const FILL = String.raw`mkdir /full; mount -t tmpfs -o size=100% none /full
{ printf x; tar cf - /usr /etc /var/lib; } | cat >/full/0
left() { free -m | awk '/^Mem/ { print USED_MIB - ($2 - $4) }'; }
for copy in 1 2 3 4; do
  [ "$(left)" -gt 0 ] || break
  head -c $copy /dev/zero >/full/$copy
  dd if=/full/0 bs=1M count=$(left) >>/full/$copy
done
free -m >/dev/ttyS0
`

/**
 * cloud-init runs it once, at the end of the first start. The guest is used first: its database has served queries, and files of
 * all kinds fill its page cache. Heartbeat and load are services, so that they are there again after a restart.
 *
 * The number of a beat comes from the clock at first, so that it is higher after a restart.
 */
const USER_DATA = String.raw`#!/bin/sh
exec >/var/log/bench.log 2>&1
systemctl disable --now ledger
cat >/usr/local/bin/heartbeat <<'PERL'
#!/usr/bin/perl
use Time::HiRes qw(time sleep);
open my $port, '>', '/dev/ttyS0' or die;
syswrite $port, "heartbeat starts\n";
my $number = int(100 * time);
my $next = time;
for (;;) {
  syswrite $port, "~" . $number++ . "\n";
  $next += 0.01;
  my $left = $next - time;
  if ($left > 0) { sleep $left } else { $next = time }
}
PERL
cat >/usr/local/bin/load-inserts <<'SH'
#!/bin/sh
psql -qc 'create table if not exists sales (number serial primary key, at timestamptz default now(), note text)'
while sleep 0.25; do echo "insert into sales (note) values (md5(random()::text));"; done | psql -q
SH
cat >/usr/local/bin/load-pgbench <<'SH'
#!/bin/sh
exec /usr/lib/postgresql/15/bin/pgbench -n -c 4 -R 50 -T 1000000 bench
SH
chmod 755 /usr/local/bin/*
cat >/etc/systemd/system/heartbeat.service <<'UNIT'
[Service]
ExecStart=/usr/local/bin/heartbeat
CPUSchedulingPolicy=rr
CPUSchedulingPriority=50
Restart=always
[Install]
WantedBy=multi-user.target
UNIT
for load in load-inserts load-pgbench; do cat >/etc/systemd/system/$load.service <<UNIT
[Unit]
After=postgresql.service
Requires=postgresql.service
[Service]
User=postgres
WorkingDirectory=/tmp
ExecStart=/usr/local/bin/$load
Restart=always
[Install]
WantedBy=multi-user.target
UNIT
done
cd /tmp
su postgres -c "createdb bench; /usr/lib/postgresql/15/bin/pgbench -i -s 3 -q bench; /usr/lib/postgresql/15/bin/pgbench -t 200 bench"
cat /usr/lib/python3/dist-packages/cloudinit/*.py /usr/lib/python3.11/*.py /usr/bin/* /var/log/* | wc -c
tar cf - /usr /etc /var/lib | wc -c
su postgres -c "psql bench -c 'select count(*), avg(abalance) from pgbench_accounts' -c checkpoint; /usr/lib/postgresql/15/bin/pgbench -t 100 bench"
systemctl daemon-reload
systemctl enable --now heartbeat load-LOAD
sleep 20
su postgres -c 'psql -c checkpoint'
sync
echo 'bench: ready' >/dev/ttyS0
`

/** A disk with the content of the image, which stays as it is. */
export async function diskOn(image: string, path: string): Promise<void> {
  const format = image.endsWith('.qcow2') ? 'qcow2' : 'raw'
  await promisify(execFile)('qemu-img', ['create', '-q', '-f', 'qcow2', '-b', image, '-F', format, path])
}

/** Resolves when the guest is as it shall be measured. `log`: what its serial port has printed. */
export async function untilReady({ name, ready, readyMs }: Guest, log: string): Promise<void> {
  const isReady = async (): Promise<boolean> => {
    await sleep(LOOK_MS)
    return existsSync(log) && readFileSync(log, 'latin1').includes(ready)
  }
  await until(`${name} to be ready`, isReady, readyMs)
}
