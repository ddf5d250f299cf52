/**
 * Assembles the QEMU driver (node/drivers/driver.ts). In the data folder it owns `machines/` (machine-folder.ts) and
 * `disks/` (disks/disks.ts).
 */
import { join } from 'node:path'
import { openMigrationStreams } from '../../../migration/live/migration-streams.ts'
import { openBases } from '../../../storage/files/bases/bases.ts'
import type { Driver } from '../driver.ts'
import { hostAbilities } from './abilities.ts'
import type { FoldersOptions } from './disks/folder/folders.ts'
import { openDisks, type QemuDisks } from './disks/disks.ts'
import { openGuestAccess } from './agent/guest-access.ts'
import { openGuestTransfer } from './guest-transfer.ts'
import { type HypervisorOptions, openHypervisor } from './hypervisor.ts'
import type { DiskFile } from './machine.ts'
import { whyNoGuestfish } from './guestfish.ts'
import { openPointFiles } from './point-files.ts'
import { expectMemory } from './saved-memory.ts'
import { openCopies } from './pairing/copies.ts'
import { addressToward } from './pairing/copy-address.ts'
import { GodwitError } from '../../../protocols/errors.ts'
import { openFences } from './pairing/fence.ts'
import { openLinks } from './pairing/links.ts'
import { answer, withDone } from '../common/waits.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { plug } from './hot-plug.ts'
import { checkStart } from './start-check.ts'

type Options = HypervisorOptions & {
  /**
   * The stores and options for the disk folders. Their `runningGuest` finds the guests of another driver that shares
   * the disks.
   */
  readonly stores: Omit<FoldersOptions, 'folder'>
  /** The peer's listen addresses. Like `copyPorts`, they have the same form as in the configuration. */
  readonly listen: readonly string[]
  readonly copyPorts: string
}
type Network = Pick<Parameters<typeof openMigrationStreams>[0], 'blocks' | 'clock' | 'dice' | 'transport'>

/**
 * Opens the QEMU driver, and returns a function that completes it once the network exists. The two steps let the peer
 * learn what QEMU can do before it connects to other peers.
 *
 * @param closers Receives the cleanup functions, which the caller must run in reverse order.
 */
export async function openQemu(
  { folder, stores, listen, copyPorts, ...options }: Options,
  closers: (() => Promise<void>)[],
): Promise<(network: Network) => Driver<DiskFile>> {
  const bases = join(folder, 'disks', 'bases')
  const guests = await openHypervisor({
    ...options,
    stores,
    folder: join(folder, 'machines'),
    // Guests are found or started only after the disks are open.
    lacksData: (base) => disks.lacksData(base),
  })
  closers.push(() => guests.close())
  const opened = guests.host.opened()
  const disks: QemuDisks = await openDisks({
    ...stores,
    work: guests.work,
    ...(options.starts && { starts: options.starts }),
    folder: join(folder, 'disks'),
    runningGuest: async (vm) => (await guests.runningGuest(vm)) ?? stores.runningGuest?.(vm),
  })
  const copiesAt = await openCopies({ machines: join(folder, 'machines'), disks, ports: copyPorts })
  await opened
  await guests.devices.open()
  return (network) => {
    const { chunks, manifests } = stores
    const migrationStreams = openMigrationStreams({
      ...network,
      chunks,
      manifests,
      basesOf: (vm) => disks.basesOf(vm),
    })
    closers.push(async () => migrationStreams.stop())
    const access = openGuestAccess(guests)
    const copies = copiesAt(async (peer) => {
      const host = network.transport.hostOf?.(peer)
      if (host !== undefined) return addressToward(host, listen)
      const why = 'a synchronous copy needs a direct connection between the two hosts, and there is none'
      throw new GodwitError({ code: 'USAGE', why, next: 'godwit peer list' })
    })
    const fences = openFences(guests)
    const files = openPointFiles(stores, () => guests.accelerator)
    closers.push(() => files.close())
    return {
      guests,
      disks,
      checkStart: withDone(async (spec: VmSpec) =>
        checkStart(spec, await guests.host.forCheck(spec.arch), guests),
      ),
      capture: disks.capture,
      follow: (granted) => disks.follow(granted.poolOf, (vm) => granted.of(vm)?.wanted === 'stopped'),
      workOn: (vm) => guests.work.of(vm),
      plug: (vm, plugs, done) =>
        answer(
          guests.needed(vm, 'changed').then(async (guest) => {
            if (plugs.keys.includes('nics')) await guests.links?.filter(vm, plugs.spec, true)
            return plug(guest, disks, plugs)
          }),
          done,
        ),
      resumeFrom: (vm, saved, done) => answer(expectMemory(guests.folderOf(vm), saved), done),
      transfer: openGuestTransfer(guests, migrationStreams, async (peer) => {
        const host = network.transport.hostOf?.(peer)
        return host === undefined ? undefined : { host: await addressToward(host, listen), ports: copyPorts }
      }),
      pairing: { links: { ...openLinks(guests, fences), fence: fences.fence }, copies },
      console: access,
      files: files.read,
      whyNoFiles: whyNoGuestfish,
      health: access,
      abilities: () => ({
        ...hostAbilities(guests.host.platform()?.cpu.features),
        ...guests.devices.faults(),
        ...options.loopback?.abilities(),
      }),
      chunks: openBases(bases, manifests),
    }
  }
}
