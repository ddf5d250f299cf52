/** Real firmware finds addresses for PCI devices with a BAR of 32 GiB. QEMU's test device stands for the GPU of a host. */
import { execFileSync, spawn } from 'node:child_process'
import { copyFileSync } from 'node:fs'
import { join } from 'node:path'
import { Duplex } from 'node:stream'
import test, { type ExecutionContext } from 'ava'
import { commandLine } from '../../node/drivers/qemu/command-line.ts'
import { pciSpaceOf } from '../../node/drivers/qemu/devices/address-space.ts'
import { passedFor } from '../../node/drivers/qemu/devices/guest-side.ts'
import { connectQmp } from '../../node/drivers/qemu/qmp.ts'
import { textOf } from '../../node/base/files.ts'
import { Mesh, until } from '../e2e/support.ts'
import { qemu10 } from '../guest/qemu-10.ts'
import { smallImage } from '../guest/server-image.ts'
import { machineConfig } from '../node/drivers/qemu/machines.ts'

const BAR_BYTES = 32 * 1024 ** 3
/** The BARs of a GPU with 24 GB in sysfs, with the sizes 16 MiB, 32 GiB and 32 MiB. */
const RESOURCE = `0x0000000084000000 0x0000000084ffffff 0x0000000000040200
0x0000006000000000 0x00000067ffffffff 0x000000000014220c
0x0000000000000000 0x0000000000000000 0x0000000000000000
0x0000006800000000 0x0000006801ffffff 0x000000000014220c`
/** The capability register of an Intel IOMMU with 39 address bits. */
const DESKTOP = 'd2008c40660462'
/** The test device has only one large BAR, so a second function adds the small one. */
const STAND_INS = ['pci-testdev,membar=32G', 'pci-testdev,membar=32M']

type Device = { regions: { size: number; address: number }[]; pci_bridge?: { devices?: Device[] } }
type Case = { firmware: 'bios' | 'uefi'; cards: number; iommu: string; isNewest?: boolean }

/** Runs the firmware until it looks for a system, and returns the addresses of the large BARs with the CPU's limit. */
async function placedBy(t: ExecutionContext, { cards, firmware, iommu, isNewest }: Case) {
  const mesh = new Mesh()
  const file = (name: string): string => join(mesh.folder, name)
  const share = execFileSync(join(import.meta.dirname, '../guest/ovmf.sh'), { encoding: 'utf8' }).trim()
  copyFileSync(`${share}/OVMF/OVMF_VARS_4M.fd`, file('variables'))
  execFileSync('qemu-img', ['create', '-qfqcow2', '-Fraw', '-b', await smallImage(), file('disk')])
  const machine = machineConfig({
    disks: [{ path: file('disk'), format: 'qcow2' }],
    spec: { machine: 5, memoryMiB: 512, firmware, nics: [] },
  })
  const paths = {
    qmp: file('qmp'),
    console: file('console'),
    screen: file('screen'),
    agent: file('agent'),
    serialLog: file('serial'),
    pidFile: file('pid'),
    ...(firmware === 'uefi' && {
      firmware: { code: `${share}/OVMF/OVMF_CODE_4M.fd`, variables: file('variables') },
    }),
    pci: pciSpaceOf(Array.from({ length: cards }, () => [{ resource: RESOURCE, iommu }])),
  }
  const functions = Array.from({ length: cards }, () => ['0', '1'].map((address) => ({ address, group: '' })))
  const devices = passedFor(functions, false, 512).args.map((each) =>
    each.replace(/^vfio-pci,sysfsdev=[^,]*(\d)/, (_, at) => STAND_INS[Number(at)] ?? ''),
  )
  const program = join(isNewest === true ? qemu10() : '', 'qemu-system-x86_64')
  const qemu = spawn(program, [...commandLine(machine, paths, 'tcg'), ...devices, '-qmp', 'stdio'], {
    stdio: ['pipe', 'pipe', 'inherit'],
  })
  t.teardown(() => mesh.close(() => Promise.resolve(void qemu.kill('SIGKILL'))))
  const qmp = await connectQmp(Duplex.from({ readable: qemu.stdout, writable: qemu.stdin }), 'web', 30_000)
  // The small Linux boots only with a BIOS.
  await until('the firmware', () => /small-linux: ready|BdsDxe/.test(textOf(paths.serialLog)), 40_000)
  const [bus] = (await qmp.execute('query-pci')) as { devices: Device[] }[]
  const [cpu] = (await qmp.execute('query-cpus-fast')) as { 'qom-path': string }[]
  const bits = Number(await qmp.execute('qom-get', { path: cpu?.['qom-path'], property: 'phys-bits' }))
  const regions = bus?.devices
    .flatMap((port) => port.pci_bridge?.devices ?? [])
    .flatMap((each) => each.regions)
  return {
    bits,
    addresses: (regions ?? []).filter(({ size }) => size === BAR_BYTES).map(({ address }) => address),
  }
}

const CASES: Case[] = [
  { firmware: 'uefi', cards: 1, iommu: '' },
  { firmware: 'uefi', cards: 2, iommu: DESKTOP },
  { firmware: 'bios', cards: 2, iommu: DESKTOP },
  { firmware: 'bios', cards: 1, iommu: '', isNewest: true },
]
for (const each of CASES)
  test.serial(`each large BAR gets an address that the CPU reaches: ${JSON.stringify(each)}`, async (t) => {
    t.timeout(300_000)
    const { addresses, bits } = await placedBy(t, each)
    t.log(addresses.map((address) => `${address / 1024 ** 3} GiB`).join(', '))
    t.is(bits, each.iommu === DESKTOP ? 39 : 46)
    t.is(addresses.filter((address) => address > 0 && address + BAR_BYTES <= 2 ** bits).length, each.cards)
  })
