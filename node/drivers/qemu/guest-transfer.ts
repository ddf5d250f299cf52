/**
 * Implements GuestTransfer (node/drivers/guest-transfer.ts) with QEMU's live migration. transfer/outgoing.ts has the
 * source's steps, and transfer/incoming.ts has the destination's steps. MigrationStreams carry the bytes between them.
 */
import type { MigrationStreams } from '../../../migration/live/migration-stream.ts'
import type { MemoryShares } from '../../../migration/ram/encoder.ts'
import { GodwitError } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import type { DirectAddress } from '../../../protocols/move/messages.ts'
import { ok } from '../../../protocols/outcome.ts'
import type { GuestTransfer } from '../guest-transfer.ts'
import { wrongState } from '../common/failures.ts'
import type { QemuHypervisor } from './hypervisor.ts'
import type { DiskFile } from './machine.ts'
import { answer } from '../common/waits.ts'
import type { Listening } from './transfer/direct-stream.ts'
import { receiveGuest } from './transfer/incoming.ts'
import { endOf } from './transfer/last-words.ts'
import { sampleMemory } from './transfer/memory-sample.ts'
import { sendGuest } from './transfer/outgoing.ts'
import { archOfMachine } from './architectures.ts'

export function openGuestTransfer(
  hypervisor: QemuHypervisor,
  migrationStreams: MigrationStreams,
  /** Returns where this host can listen for a peer's QEMU, or undefined if there is no direct connection to that peer. */
  listeningFor: (peer: PeerId) => Promise<Listening | undefined>,
): GuestTransfer<DiskFile> {
  return {
    engine(vm) {
      const engine = hypervisor.engineOf(vm)
      const cards = hypervisor.cardsOf(vm)
      return engine && { ...engine, ...(cards && { cards }) }
    },
    platform: (arch) => hypervisor.host.platform(arch),
    estimateMemory(vm, { to: peer, memoryBytes, whenListed, ...order }, done) {
      const estimateMemory = async (): Promise<MemoryShares> => {
        const access = await (await hypervisor.guestOf(vm))?.access()
        if (access === undefined) throw wrongState(vm, 'stopped', 'moved')
        const arch = archOfMachine(hypervisor.engineOf(vm)?.machine)
        // The sampling of the guest's memory pages is not awaited, so that the encoder opens in parallel. The encoder
        // then reports a failure to read the pages.
        const pages = sampleMemory(access.qmp, memoryBytes, arch)
        pages.catch(() => {})
        if (whenListed !== undefined) await new Promise<void>(whenListed)
        return migrationStreams.estimateMemory({ vm, peer, ...order }, pages)
      }
      answer(estimateMemory(), done)
    },
    prepareSend: (vm, { to: peer, ...order }) => migrationStreams.prepare({ vm, peer, ...order }),
    receive(machine, { m, from: peer, images, bytesPerSecond, isDirect }, done) {
      const receive = async (): Promise<DirectAddress | undefined> => {
        const listening = isDirect === true ? await listeningFor(peer) : undefined
        const { guest, arrived } = await hypervisor.receive(machine, m)
        try {
          const incoming = await receiveGuest(guest, images.length, arrived, listening)
          const expected = migrationStreams.expect(
            { m, vm: machine.vm, peer, images, bytesPerSecond },
            incoming,
          )
          // The migration stream stays open until this host has taken over the moved guest, because the source may ask
          // again whether everything has arrived.
          void guest.woken.then(() => expected.close())
          void guest.ended.then(async () => expected.close((await endOf(guest, 'destination')).failure))
          return incoming.direct
        } catch (error) {
          guest.process.kill().catch(() => {})
          throw error
        }
      }
      answer(receive(), done)
    },
    send(vm, order, progress, done) {
      const { m, to: peer, images, acknowledged, whenListed } = order
      const stopping = new AbortController()
      const sent = hypervisor.needed(vm, 'moved').then((guest) => {
        const migrationStream = migrationStreams.open({
          m,
          vm,
          peer,
          images,
          isDirect: order.direct !== undefined,
          whenListed,
        })
        const { name } = guest.record
        return sendGuest(guest, { ...order, name, migrationStream, progress, stopping: stopping.signal })
      })
      answer(sent, (outcome) => {
        if (!outcome.ok) return done(outcome)
        const { stoppedAtMs, landing } = outcome.value
        const pausedMs =
          stoppedAtMs === undefined ? 0 : Math.max(1, Math.round(performance.now() - stoppedAtMs))
        done(ok({ pausedMs, isInFlight: landing !== undefined }))
        if (landing !== undefined && acknowledged !== undefined) answer(landing, acknowledged)
      })
      return {
        cancel: () => stopping.abort(new GodwitError({ code: 'CANCELLED', what: `the move of ${vm}` })),
      }
    },
  }
}
