import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { procFacts } from '../../../node/observation/proc.ts'
import {
  loadBetween,
  parseDisks,
  parseListeners,
  parseLoad,
  parseMemory,
  parseNetwork,
  parsePressure,
  parseStat,
} from '../../../node/observation/proc-text.ts'
import { sample } from '../../../protocols/telemetry/messages.ts'
import { exampleSample } from './examples.ts'

// Texts of real machines: Linux 6.1 on a server, 4.19 on a board without swap or pressure, a container.
const STAT = `cpu  68359 12 27272 696693 1857 3 267 108 500 0
cpu0 32284 6 13342 351164 237 1 81 51 250 0
cpu1 36074 6 13929 345528 1620 2 185 56 250 0
intr 15158513 0 9 0 0
ctxt 29538205
btime 1795266808
processes 39285
`
const MEMINFO = `MemTotal:       24684084 kB
MemFree:        12102324 kB
MemAvailable:   22795464 kB
Buffers:          217512 kB
SwapTotal:             0 kB
`
const MEMINFO_OLD = `MemTotal:         498560 kB
MemFree:           98560 kB
`
const DEV = `Inter-|   Receive                                                |  Transmit
 face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo colls carrier compressed
    lo: 4311521801  142886    0    0    0     0          0         0 4311521801  142886    0    0    0     0       0          0
  eth0: 588836812   16527    0    0    0     0          0         0  1888041   11272    0    0    0     0       0          0
eth0.7:    100       1    0    0    0     0          0         0      200       1    0    0    0     0       0          0
enp3s0:1000 1 0 0 0 0 0 0 2000 1 0 0 0 0 0 0
   br0: 999 1 0 0 0 0 0 0 999 1 0 0 0 0 0 0
veth1a: 999 1 0 0 0 0 0 0 999 1 0 0 0 0 0 0
wlan0: 5 1 0 0 0 0 0 0 6 1 0 0 0 0 0 0
`
const DISKS = `   8       0 sda 12 3 100 5 40 6 2000 70 0 80 90 0 0 0 0 0 0
   8       1 sda1 12 3 100 5 40 6 2000 70 0 80 90
 259       0 nvme0n1 9 0 200 5 40 6 4000 70 0 80 90
 259       1 nvme0n1p1 9 0 200 5 40 6 4000 70 0 80 90
 253       0 dm-0 9 0 200 5 40 6 4000 70 0 80 90
   7       0 loop0 9 0 200 5 40 6 4000 70 0 80 90
`
const PSI = `some avg10=57.87 avg60=26.25 avg300=14.26 total=165063015
full avg10=0.00 avg60=0.00 avg300=0.00 total=0
`

const TCP = `  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 3500007F:0035 00000000:0000 0A 00000000:00000000 00:00000000 00000000   101        0 21040 1
   1: 00000000:1F56 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 21045 1
   2: 0100007F:1F57 0100007F:D2F0 01 00000000:00000000 00:00000000 00000000     0        0 21047 1
`
const UDP6 = `  sl  local_address                         remote_address                        st tx_queue rx_queue
  12: 00000000000000000000000000000000:14E9 00000000000000000000000000000000:0000 07 00000000:00000000
`

const readings: [what: string, read: () => unknown, value: unknown][] = [
  [
    'CPU times',
    () => parseStat(STAT),
    { cpus: 2, busy: 96_021, all: 794_571, stolen: 108, bootMs: 1_795_266_808_000 },
  ],
  [
    'listening sockets, and no connections',
    () => [...parseListeners(TCP, 'tcp'), ...parseListeners(UDP6, 'udp'), ...parseListeners('', 'tcp')],
    [
      { protocol: 'tcp', address: '127.0.0.53', port: 53 },
      { protocol: 'tcp', address: '', port: 8_022 },
      { protocol: 'udp', address: '', port: 5_353 },
    ],
  ],
  ['no CPU times', () => parseStat(''), { cpus: 0, busy: 0, all: 0, stolen: 0, bootMs: 0 }],
  [
    'CPU times that are none',
    () => parseStat('cpu  x y\nbtime soon\n'),
    { cpus: 0, busy: 0, all: 0, stolen: 0, bootMs: 0 },
  ],
  ['memory', () => parseMemory(MEMINFO), { totalBytes: 25_276_502_016, usedBytes: 1_933_946_880 }],
  [
    'memory of an old kernel',
    () => parseMemory(MEMINFO_OLD),
    { totalBytes: 510_525_440, usedBytes: 409_600_000 },
  ],
  ['no memory', () => parseMemory('\u0000'), { totalBytes: 0, usedBytes: 0 }],
  ['load', () => parseLoad('2.76 1.77 1.03 3/512 39285\n'), [2.76, 1.77, 1.03]],
  ['no load', () => parseLoad(''), []],
  ['pressure', () => parsePressure(PSI), { some: 0.5787, full: 0 }],
  ['pressure of CPUs before Linux 5.13', () => parsePressure(PSI.split('\n')[0] ?? ''), { some: 0.5787 }],
  ['no pressure', () => parsePressure(''), undefined],
  ['network', () => parseNetwork(DEV), { receivedBytes: 588_837_817, sentBytes: 1_890_047 }],
  ['whole disks', () => parseDisks(DISKS), { diskReadBytes: 300 * 512, diskWrittenBytes: 6_000 * 512 }],
  ['no disks', () => parseDisks(''), { diskReadBytes: 0, diskWrittenBytes: 0 }],
  ['no network', () => parseNetwork(''), { receivedBytes: 0, sentBytes: 0 }],
]

for (const [what, read, value] of readings) {
  test(`reads ${what}`, (t) => {
    t.deepEqual(read(), value)
  })
}

const loads: [what: string, before: [number, number] | undefined, now: [number, number], load: number][] = [
  ['since boot', undefined, [25, 100], 0.25],
  ['between two readings', [25, 100], [75, 200], 0.5],
  ['all of it', [0, 100], [100, 200], 1],
  ['when no time has passed', [25, 100], [25, 100], 0],
  ['when counters went back', [75, 200], [25, 100], 0],
  ['when the idle time went back, as it may', [0, 100], [120, 200], 1],
]

for (const [what, before, now, load] of loads) {
  test(`load ${what}`, (t) => {
    const times = ([busy, all]: [number, number]) => ({ cpus: 1, bootMs: 0, busy, all })
    t.is(loadBetween(before && times(before), times(now)), load)
  })
}

test('this machine has a sample that can be told, in under a millisecond', (t) => {
  const facts = procFacts({ folder: tmpdir() })
  const times = Array.from({ length: 50 }, () => {
    const startMs = performance.now()
    const read = facts.sample()
    const tookMs = performance.now() - startMs
    t.notThrows(() => sample.encode({ ...exampleSample(), ...read }))
    return tookMs
  })
  const read = facts.sample()
  t.true(read.cpus > 0 && read.memoryTotalBytes > 0 && read.diskTotalBytes > 0)
  // The best of 50: what it costs, and not what else the machine does.
  t.true(Math.min(...times) < 1, `${Math.min(...times)} ms`)
})

test('a machine that says nothing has a sample of zeros', (t) => {
  const facts = procFacts({ folder: '/nowhere/at/all', proc: '/nowhere/at/all' })
  const read = facts.sample()
  t.like(read, { cpus: 0, cpuLoad: 0, loadAverage: [], memoryTotalBytes: 0, diskTotalBytes: 0, bootMs: 0 })
  t.false('cpuPressure' in read)
  t.notThrows(() => sample.encode({ ...exampleSample(), ...read }))
})

test('files of another machine: the load between two samples', (t) => {
  const proc = mkdtempSync(join(tmpdir(), 'godwit-proc-'))
  try {
    mkdirSync(join(proc, 'net'))
    writeFileSync(join(proc, 'stat'), 'cpu  100 0 0 900 0 0 0 0 0 0\ncpu0 100 0 0 900 0 0 0 0 0 0\n')
    writeFileSync(join(proc, 'meminfo'), MEMINFO)
    writeFileSync(join(proc, 'net/dev'), DEV)
    const facts = procFacts({ folder: proc, proc })
    t.like(facts.sample(), { cpus: 1, cpuLoad: 0.1, receivedBytes: 588_837_817 })
    writeFileSync(join(proc, 'stat'), 'cpu  400 0 0 1000 0 0 0 0 0 0\ncpu0 400 0 0 1000 0 0 0 0 0 0\n')
    t.like(facts.sample(), { cpuLoad: 0.75 })
  } finally {
    rmSync(proc, { recursive: true })
  }
})
