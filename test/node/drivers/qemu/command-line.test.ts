import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { queuesOn } from '../../../../node/drivers/qemu/card-queues.ts'
import { commandLine } from '../../../../node/drivers/qemu/command-line.ts'
import { pciSpaceOf } from '../../../../node/drivers/qemu/devices/address-space.ts'
import type { MachinePaths, QemuMachine } from '../../../../node/drivers/qemu/machine.ts'
import { macOf } from '../../../../node/vm/mac.ts'
import { machineConfig, vmNumber } from './machines.ts'
import { uuidOf } from '../../../../node/vm/uuid.ts'

const paths: MachinePaths = {
  qmp: '/run/qmp.sock',
  console: '/run/console.sock',
  screen: '/run/screen.sock',
  agent: '/run/agent.sock',
  serialLog: '/vms/serial.log',
  pidFile: '/vms/pid',
}

const everything = machineConfig({
  disks: [
    { path: '/vms/disk0.qcow2', format: 'qcow2' },
    { path: '/vms/a,b.raw', format: 'raw' },
  ],
  spec: {
    cpus: 4,
    cpuModel: 'Westmere',
    memoryMiB: 2048,
    firmware: 'uefi',
    disks: [{ image: 'debian' }, { image: 'data' }],
    nics: [{ kind: 'user' }, { kind: 'bridge', bridge: 'br7', mac: '52:54:00:12:34:56' }],
    cloudInit: { userData: '#cloud-config\n' },
  },
})
const all: MachinePaths = {
  ...paths,
  qmp: '/run/a,b/qmp.sock',
  serialLog: '/vms/serial,log',
  pidFile: '/vms/pid',
  cloudInit: '/vms/cidata.iso',
  firmware: { code: '/usr/share/OVMF/OVMF_CODE_4M.fd', variables: '/vms/uefi-variables.fd' },
}

const layoutTwo = machineConfig({
  disks: [0, 1, 2].map((index) => ({ path: `/vms/disk${index}.qcow2`, format: 'qcow2' })),
  spec: {
    machine: 2,
    disks: [{ image: 'debian' }, { image: 'installer', media: 'cdrom' }, { size: '20GiB' }],
    nics: [{ forwards: ['8022:22', '127.0.0.1:5353:53/udp'] }, { kind: 'bridge', bridge: 'br7' }],
    cloudInit: { userData: '#cloud-config\n' },
    boot: 'cdrom',
  },
})

const later = (machine: 3 | 4 | 5): QemuMachine => ({
  ...layoutTwo,
  spec: { ...layoutTwo.spec, machine, cpus: 2 },
})
const withTaps: MachinePaths = { ...all, taps: { hasVhost: true, hasQueues: true } }

// A change of these files changes the hardware of existing VMs, and breaks their moves.
const golden: [name: string, machine: QemuMachine, paths: MachinePaths, driver: 'kvm' | 'tcg'][] = [
  ['least', machineConfig(), paths, 'tcg'],
  ['everything', everything, all, 'kvm'],
  ['layout-2', layoutTwo, all, 'kvm'],
  ['layout-3', later(3), withTaps, 'kvm'],
  ['layout-4', later(4), withTaps, 'kvm'],
  ['layout-5', later(5), withTaps, 'kvm'],
]

for (const [name, machine, its, driver] of golden) {
  test(`the command line of ${name} is the recorded one`, (t) => {
    const file = join(import.meta.dirname, `../../../fixtures/qemu/${name}.args`)
    t.is(commandLine(machine, its, driver).join('\n') + '\n', readFileSync(file, 'utf8'))
  })
}

test('the ports of layout 2 are where they were once a VM has more disks and cards', (t) => {
  const portsOf = (disks: number, nics: number): string[] => {
    const spec = {
      machine: 2,
      disks: Array.from({ length: disks }, () => ({ size: '1GiB' })),
      nics: Array.from({ length: nics }, () => ({})),
    }
    return commandLine(machineConfig({ disks: [], spec }), paths, 'tcg').filter((each) =>
      each.startsWith('pcie-root-port'),
    )
  }
  const few = portsOf(1, 0)
  const many = portsOf(16, 8)
  t.is(few.length, 4)
  t.is(many.length, 24)
  t.deepEqual(
    few.filter((port) => !many.includes(port)),
    [],
  )
  t.is(new Set(many.map((port) => /addr=[^,]+/.exec(port)?.[0])).size, many.length)
})

const third = (spec: object): string[] =>
  commandLine(machineConfig({ spec: { machine: 3, ...spec } }), paths, 'kvm')
const cpuOf = (spec: object): string | undefined => third(spec)[third(spec).indexOf('-cpu') + 1]

// A change of these lines changes the CPU of existing VMs.
const V2 = 'qemu64,+ssse3,+sse4.1,+sse4.2,+popcnt,+cx16,+lahf-lm'
const V3 = `${V2},+aes,+pclmulqdq,+avx,+avx2,+bmi1,+bmi2,+f16c,+fma,+abm,+movbe,+xsave`
for (const [cpuModel, model] of Object.entries({
  qemu64: V2,
  'x86-64-v2': V2,
  'x86-64-v2-aes': `${V2},+aes,+pclmulqdq`,
  'x86-64-v3': V3,
  'x86-64-v4': `${V3},+avx512f,+avx512bw,+avx512cd,+avx512dq,+avx512vl`,
  host: 'host',
}))
  test(`layout 3 enforces ${cpuModel}, and pins its address bits`, (t) => {
    t.is(cpuOf({ cpuModel }), `${model},enforce,host-phys-bits=off,phys-bits=36`)
  })

test('the address bits of layout 3 grow with the memory; a 32-bit CPU has its own', (t) => {
  const bitsOf = (gib: number): number =>
    Number(
      cpuOf({ memoryMiB: gib * 1024 })
        ?.split('=')
        .at(-1),
    )
  t.deepEqual([28, 29, 92, 93, 476, 477, 956, 957].map(bitsOf), [36, 37, 37, 38, 39, 40, 40, 41])
  t.is(cpuOf({ cpuModel: 'pentium3' }), 'pentium3,enforce')
})

test('layout 3 has no S3', (t) => {
  t.true(third({}).includes('ICH9-LPC.disable_s3=1'))
})

test('no disk gets an I/O thread, in which QEMU can lose an interrupt', (t) => {
  for (const machine of [1, 2, 3, 4, 5])
    t.notRegex(commandLine(machineConfig({ spec: { machine } }), paths, 'kvm').join(' '), /iothread/)
})

const BRIDGED = { kind: 'bridge', bridge: 'br0' }

function fifth(spec: object, accelerator: 'kvm' | 'tcg' = 'kvm', hasQueues = true): string {
  const config = machineConfig({ spec: { machine: 5, ...spec } })
  return commandLine(config, { ...paths, taps: { hasVhost: true, hasQueues } }, accelerator).join(' ')
}

test('layout 5 has the paravirtual features of KVM only under KVM, and 1,024 entries to receive', (t) => {
  t.regex(fifth({}), /-cpu \S+,enforce,\S+,\+kvm-pv-unhalt,/)
  t.notRegex(fifth({}, 'tcg'), /kvm-pv/)
  t.notRegex(fifth({ arch: 'arm64', firmware: 'uefi' }), /kvm-pv/)
  t.regex(fifth({}), /-global virtio-net-device.rx_queue_size=1024 /)
  t.notRegex(fifth({ machine: 4, cpus: 4, nics: [BRIDGED] }), /kvm-pv|rx_queue_size|mq=|fds=/)
})

test('a virtio card of layout 5 on a bridge has a queue for each CPU of the boot', (t) => {
  const nics = [{}, BRIDGED, { ...BRIDGED, model: 'e1000e' }, { kind: 'network', network: 'shop' }]
  const line = fifth({ cpus: 3, nics })
  t.deepEqual(line.match(/tap,\S+/g), [
    'tap,id=net1,fds=21:117:118,vhost=on',
    'tap,id=net2,fd=22,vhost=on',
    'tap,id=net3,fd=23,vhost=on',
  ])
  t.deepEqual(line.match(/id=nic\d(?=\S+mq=on)/g), ['id=nic1'])
  t.regex(fifth({ cpus: 8, pluggedCpus: 5, nics }), /fds=21:117:118,/)
  t.regex(fifth({ cpus: 64, nics }), /fds=21(:\d+){15},/)
  for (const single of [fifth({ nics }), fifth({ cpus: 3, nics }, 'kvm', false)])
    t.notRegex(single, /mq=|fds=/)
})

test('a guest keeps the queues of its boot through a live move, or is refused', (t) => {
  const config = machineConfig({ spec: { machine: 5, cpus: 2, nics: [BRIDGED] } })
  const withRoot = queuesOn(config, true, false)
  const without = queuesOn(config, false, false)
  t.deepEqual([withRoot.hasQueues, without.hasQueues], [true, false])
  t.deepEqual(queuesOn({ ...config, cards: without.cards }, true, true), without)
  t.deepEqual(queuesOn({ ...config, cards: withRoot.cards }, true, true), withRoot)
  t.throws(() => queuesOn({ ...config, cards: withRoot.cards }, false, true), { message: /runs as root/ })
  t.deepEqual(queuesOn(config, false, true), without, 'saved memory goes on where it was saved')
})

test('QEMU starts no program for a bridge whose device it inherits', (t) => {
  const lineOf = (hasVhost: boolean): string =>
    commandLine(everything, { ...all, taps: { hasVhost } }, 'kvm').join(' ')
  t.regex(lineOf(false), /elevateprivileges=deny,spawn=deny.* -netdev tap,id=net1,fd=21 /)
  t.regex(lineOf(true), / -netdev tap,id=net1,fd=21,vhost=on /)
})

test('QEMU may start another program only for a bridge nic', (t) => {
  const nic = (kind: string): string[] =>
    commandLine(
      machineConfig({ spec: { nics: [{ kind, bridge: kind === 'bridge' ? 'br7' : undefined }] } }),
      paths,
      'tcg',
    )
  t.true(nic('user').some((argument) => argument.includes('spawn=deny')))
  t.false(nic('bridge').some((argument) => argument.includes('spawn=deny')))
})

test('a card on a network is an inherited tap with its MTU, in every layout', (t) => {
  for (const machine of [1, 2, 3]) {
    const spec = { machine, nics: [{}, { kind: 'network', network: 'shop' }] }
    const line = commandLine(machineConfig({ spec }), paths, 'tcg').join(' ')
    t.regex(line, /spawn=deny.*romfile= -netdev tap,id=net1,fd=21 -device \S+,host_mtu=1300/)
  }
})

test('MAC addresses and UUIDs come from the VM id and differ', (t) => {
  const macs = [1, 2].flatMap((n) => [0, 1].map((index) => macOf(vmNumber(n), index)))
  for (const mac of macs) t.regex(mac, /^52:54(:[0-9a-f]{2}){4}$/)
  t.is(new Set(macs).size, 4)
  t.is(macs[0], macOf(vmNumber(1), 0))
  t.regex(uuidOf(vmNumber(1)), /^[0-9a-f]{8}-[0-9a-f]{4}-8[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/)
  t.not(uuidOf(vmNumber(1)), uuidOf(vmNumber(2)))
})

test('user cards of layout 3 are in different subnets; those of layout 2 stay as they were', (t) => {
  const nics = [{ kind: 'user' }, { kind: 'user', forwards: ['8022:22'] }]
  t.regex(
    third({ nics }).join(' '),
    /-netdev user,id=net0 .*-netdev user,id=net1,net=10\.0\.3\.0\/24,\S*hostfwd=/,
  )
  t.notRegex(third({ nics, machine: 2 }).join(' '), /,net=/)
})

test('from layout 5 on, a guest with a PCI device has the address bits of its host, and a window for the device', (t) => {
  const lineOf = (machine: 4 | 5, last: string, iommu = ''): string => {
    const resource = `0x0000006000000000 ${last} 0x000000000014220c`
    return commandLine(later(machine), { ...all, pci: pciSpaceOf([[{ resource, iommu }]]) }, 'kvm').join(' ')
  }
  t.regex(
    lineOf(5, '0x00000067ffffffff'),
    /enforce,host-phys-bits=on,host-phys-bits-limit=46,.*X-PciMmio64Mb,string=65536/,
  )
  t.regex(lineOf(5, '0x00000067ffffffff', 'd2008c40660462'), /host-phys-bits-limit=39,/)
  t.notRegex(lineOf(5, '0x0000006000003fff'), /X-PciMmio64Mb/)
  t.is(lineOf(4, '0x00000067ffffffff'), commandLine(later(4), all, 'kvm').join(' '))
})
