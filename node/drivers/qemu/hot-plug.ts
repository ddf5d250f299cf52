/**
 * Gives a running guest larger disks, other CD-ROM media, and more disks, NICs, CPUs and memory (node/vm/plugging.ts).
 *
 *   QEMU opens or grows the disk ─▶ disks.json ─▶ QEMU shows the device to the guest ─▶ machine.json gets the spec
 *
 * Each step may be repeated, so a second call completes a change that a crash has interrupted. Until then the guest has
 * written only to disks that disks.json names, and a capture goes by the size that QEMU reports.
 */
import { basename, join } from 'node:path'
import { z } from 'zod'
import { GodwitError } from '../../../protocols/errors.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { diskIn, slotted } from '../../vm/disk-slots.ts'
import type { Plugs } from '../../vm/plugging.ts'
import { writeSpec } from '../../vm/spec/stored-spec.ts'
import type { Machine } from '../guests.ts'
import { macOf } from '../../vm/mac.ts'
import { hasAgent } from './agent/agent-port.ts'
import { lendBase } from './confinement.ts'
import { nodesOf, topOf } from './disks/captures/dirty-bitmaps.ts'
import type { OpenDisks } from './disks/folder/vm-disks.ts'
import type { QemuDisks } from './disks/disks.ts'
import { wrongState } from '../common/failures.ts'
import type { RunningGuest } from './disks/captures/frozen-disks.ts'
import type { Guest } from './guest.ts'
import { bringOnline, grow } from './hot-growth.ts'
import { accessToRead, accessToWrite, tryingRing } from './disks/files/file-access.ts'
import { backingNode, diskNode, fileNode, netdev } from './layouts/parts.ts'
import type { Qmp } from './qmp.ts'

const names = z.array(z.object({ name: z.string() }))
const drives = z.array(z.object({ qdev: z.string().optional(), inserted: z.unknown().optional() }))

export async function plug(guest: Guest, disks: QemuDisks, plugs: Plugs): Promise<Machine> {
  const { name, vm } = guest.record
  const access = await guest.accessDisks()
  if (access === undefined) throw wrongState(name, 'stopped', 'changed')
  const { qmp } = access
  const end = access.use('a change of its devices')
  try {
    if (plugs.cards.length > 0) await coverCards(guest, plugs)
    if (plugs.changes.length > 0) await disks.changeOpen(vm, plugs.changes, openDisks(guest, access, plugs))
    const present = names.parse(await qmp.execute('qom-list', { path: '/machine/peripheral' }))
    const has = (id: string): boolean => present.some((each) => each.name === id)
    for (const slot of plugs.slots) {
      const drive = driveOf(plugs, slot)
      if (drive !== undefined && diskIn(plugs.spec, slot)?.ejected) await ejectDisc(qmp, drive)
      else if (drive !== undefined) await insertDisc(qmp, drive, slot)
      else if (has(`virtio-disk${slot}`)) continue
      else if (diskIn(plugs.spec, slot)?.bus === 'scsi') await addScsiDisk(qmp, slot, has(`scsi${slot}`))
      else await addDisk(qmp, slot)
    }
    for (const index of plugs.cards) if (!has(`nic${index}`)) await addCard(qmp, vm, plugs, index)
    const grows = plugs.keys.includes('cpus') || plugs.keys.includes('memoryMiB')
    if (grows) await grow(qmp, plugs.spec)
    const machine = await guest.noteSpec(writeSpec(plugs.spec))
    if (grows && (await hasAgent(qmp))) await bringOnline(guest.agent, plugs.spec).catch(() => {})
    return machine
  } finally {
    end()
    await guest.link.checkTracks().catch(() => {})
  }
}

/** Keeps the NICs that are about to be plugged in, which are all behind NAT, from the host's loopback. */
async function coverCards({ folder, loopback, record }: Guest, { spec }: Plugs): Promise<void> {
  if (loopback === undefined) return
  await loopback.cover(folder, { ...record, spec: writeSpec(spec) })
  if (loopback.canCover(record)) return
  const why = `on this host a NIC behind NAT can be added only at a start: godwit vm restart ${record.name}`
  throw new GodwitError({ code: 'HYPERVISOR', vm: record.name, why })
}

/** Returns the id of the CD-ROM drive for a disk slot, or undefined if the slot is not a CD-ROM. */
function driveOf({ spec }: Plugs, slot: number): string | undefined {
  if (diskIn(spec, slot)?.media !== 'cdrom') return undefined
  const discs = slotted(spec).filter(({ media }) => media === 'cdrom')
  return `cd${discs.findIndex((disc) => disc.slot === slot)}`
}

function openDisks({ record }: Guest, { lend, qmp }: RunningGuest, plugs: Plugs): OpenDisks {
  const { confinement, name } = record
  return {
    async grow(slot, bytes) {
      const { 'node-name': node, image } = topOf(await nodesOf(qmp), slot)
      const present = image['virtual-size']
      if (present < bytes) await qmp.execute('block_resize', { 'node-name': node, size: bytes })
      return Math.max(present, bytes)
    },

    async replace(slot, path, base) {
      const nodes = (await nodesOf(qmp)).map((each) => each['node-name'])
      // A disk that still reads its base from an NBD socket cannot be replaced, because disks/files/served-disks.ts
      // would put the old base under the new disk.
      if (nodes.includes(`disk${slot}-served`))
        throw new GodwitError({ code: 'BUSY', vm: name, by: `the first copy of disk ${slot}` })
      const id = driveOf(plugs, slot)
      if (id !== undefined) await ejectDisc(qmp, id)
      for (const node of [`disk${slot}`, `disk${slot}-base`])
        if (nodes.includes(node)) await qmp.execute('blockdev-del', { 'node-name': node })
      const seen = confinement === undefined ? base : join(confinement.lent, basename(base))
      if (confinement !== undefined)
        await lendBase(confinement, { index: slot, base, socket: `${base}.none` })
      await lend(path, (lent) =>
        tryingRing(async (hasRing) => {
          const file = fileNode(`disk${slot}`, { path: lent, ...(await accessToWrite(path, hasRing)) })
          const backing = backingNode([{ path: seen, ...(await accessToRead(base, hasRing)) }])
          await qmp.execute('blockdev-add', { ...diskNode('qcow2', slot, file, backing) })
        }),
      )
    },
  }
}

/** Empties a CD-ROM drive, even if the guest has locked its tray. */
async function ejectDisc(qmp: Qmp, id: string): Promise<void> {
  await qmp.execute('blockdev-open-tray', { id, force: true })
  await qmp.execute('blockdev-remove-medium', { id })
}

async function insertDisc(qmp: Qmp, id: string, slot: number): Promise<void> {
  const drive = drives.parse(await qmp.execute('query-block')).find(({ qdev }) => qdev === id)
  if (drive?.inserted === undefined) {
    // The tray is opened again, because the guest may have closed it.
    await qmp.execute('blockdev-open-tray', { id, force: true })
    await qmp.execute('blockdev-insert-medium', { id, 'node-name': `disk${slot}` })
  }
  await qmp.execute('blockdev-close-tray', { id })
}

/**
 * Returns the device options of a hot-plugged disk, matching layouts/buses.ts. The disk joins the boot order at the
 * next start.
 */
const diskOptions = (slot: number): object => ({
  id: `virtio-disk${slot}`,
  serial: `disk${slot}`,
  drive: `disk${slot}`,
  werror: 'stop',
  rerror: 'stop',
})

async function addDisk(qmp: Qmp, slot: number): Promise<void> {
  await qmp.execute('device_add', {
    driver: 'virtio-blk-pci',
    bus: `disk-port${slot}`,
    ...diskOptions(slot),
  })
}

async function addScsiDisk(qmp: Qmp, slot: number, hasController: boolean): Promise<void> {
  const id = `scsi${slot}`
  if (!hasController)
    await qmp.execute('device_add', { driver: 'virtio-scsi-pci', id, bus: `disk-port${slot}` })
  await qmp.execute('device_add', { driver: 'scsi-hd', bus: `${id}.0`, ...diskOptions(slot) })
}

async function addCard(qmp: Qmp, vm: VmId, { spec }: Plugs, index: number): Promise<void> {
  const nic = spec.nics[index]
  if (nic === undefined) return
  const id = `net${index}`
  await qmp.execute('netdev_del', { id }).catch(() => {})
  // The human monitor is used because it accepts the command line's syntax. QMP has other names and types for these
  // options.
  const [, options] = netdev(nic, index, {}, spec.machine)
  const said = await qmp.execute('human-monitor-command', { 'command-line': `netdev_add ${options}` })
  if (said !== '') throw new GodwitError({ code: 'HYPERVISOR', vm: spec.name, why: String(said).trim() })
  const mac = nic.mac ?? macOf(vm, index)
  await qmp.execute('device_add', {
    driver: 'virtio-net-pci',
    id: `nic${index}`,
    bus: `nic-port${index}`,
    netdev: id,
    mac,
    romfile: '',
  })
}
