/**
 * The port GuestTransfer (node/drivers/guest-transfer.ts) on QEMU's migration. transfer/outgoing.ts has the source's steps,
 * transfer/incoming.ts those of the destination; MigrationStreams carry the bytes between them.
 */
import type { MigrationStreams } from '../../../migration/live/migration-stream.ts'
import { GodwitError } from '../../../protocols/errors.ts'
import { ok } from '../../../protocols/outcome.ts'
import type { GuestTransfer, MemoryEstimate } from '../guest-transfer.ts'
import type { QemuHypervisor } from './hypervisor.ts'
import type { DiskFile } from './machine.ts'
import { answer } from './waits.ts'
import { receiveGuest } from './transfer/incoming.ts'
import { causeOf, endOf } from './transfer/last-words.ts'
import { sampleMemory } from './transfer/memory-sample.ts'
import { type Departed, sendGuest } from './transfer/outgoing.ts'

export function openGuestTransfer(
  hypervisor: QemuHypervisor,
  migrationStreams: MigrationStreams,
): GuestTransfer<DiskFile> {
  return {
    engine: hypervisor.engineOf,
    platform: hypervisor.platform,
    estimateMemory(vm, { to: peer, images, memoryBytes }, done) {
      const estimateMemory = async (): Promise<MemoryEstimate> => {
        const access = await (await hypervisor.guestOf(vm))?.access()
        if (access === undefined) throw notRunning(vm)
        const { pages, speed } = await sampleMemory(access.qmp, memoryBytes)
        return { ...(await migrationStreams.estimateMemory({ vm, peer, images }, pages)), speed }
      }
      answer(estimateMemory(), done)
    },
    receive(machine, { m, from: peer, images, bytesPerSecond }, done) {
      const receive = async (): Promise<void> => {
        const { name } = machine
        const { guest, arrived } = await hypervisor.receive(machine, m)
        const end = (): void => void guest.kill().catch(() => {})
        try {
          const access = await guest.access()
          if (access === undefined)
            throw new GodwitError({ code: 'HYPERVISOR', vm: name, why: 'its QEMU has ended' })
          const incoming = await receiveGuest(access, {
            name,
            memorySocket: guest.folder.socket('memory'),
            diskCount: images.length,
            arrived,
            failed: end,
            explain: (error) => causeOf(error, guest, access.qmp, 'destination'),
          })
          const expected = migrationStreams.expect(
            { m, vm: machine.vm, peer, images, bytesPerSecond },
            incoming,
          )
          // Until then the source may ask again whether everything is here.
          void guest.woken.then(() => expected.close())
          void guest.ended.then(async () => expected.close((await endOf(guest, 'destination')).failure))
        } catch (error) {
          end()
          throw error
        }
      }
      answer(receive(), done)
    },
    send(vm, { m, to: peer, images, acknowledged, paused = () => {}, ...pause }, progress, done) {
      const stopping = new AbortController()
      const send = async (): Promise<Departed> => {
        const guest = await hypervisor.guestOf(vm)
        if (guest === undefined) throw notRunning(vm)
        const migrationStream = migrationStreams.open({ m, vm, peer, images })
        const { name } = guest.record
        const mayEndEarly = acknowledged !== undefined
        return sendGuest(guest, {
          name,
          migrationStream,
          images,
          progress,
          pause,
          paused,
          mayEndEarly,
          stopping: stopping.signal,
        })
      }
      answer(send(), (outcome) => {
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

const notRunning = (vm: string): GodwitError =>
  new GodwitError({ code: 'ILLEGAL_STATE', vm, state: 'stopped', wanted: 'moved' })
