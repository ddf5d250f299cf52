/**
 * Asks the destination of a move whether the VM can run there, before anything changes:
 *
 *   source host ─▶ leader of the destination's site: name, epoch, room, bridges, firmware, CPU ─▶ the host
 *               ─▶ that host: the same by what it has now, and the ports that it forwards
 *
 * Where a change waits for the guest's next start, the host is asked a second time, for the machine that runs. If it cannot make that
 * one, the guest has to be off.
 *
 * A peer of an earlier version does not know the questions. The move then finds out when it reserves room.
 */
import type { PeerId } from '../../protocols/ids.ts'
import { type Done, failed, ok, type Outcome } from '../../protocols/outcome.ts'
import { spelled } from '../../protocols/phrases.ts'
import type { Context } from '../api/context.ts'
import { peersOfSite } from '../state/mesh.ts'
import type { SiteVm } from '../state/site.ts'
import { askedEngine, withCpuCompared } from './cpu-comparison.ts'
import type { HostAnswer, HostQuestion, SiteQuestion } from './destination-checks.ts'
import { roomiest } from './running-spec.ts'

/** With the host's answer, once there is one. */
export type Target = Partial<HostAnswer> & { readonly site: string; readonly host: PeerId | undefined }

/** `running`: the spec of the machine that is to move with its memory, if it is not `spec`. */
type Moving = SiteVm & { readonly running: string | undefined }

/** `done` with the host that the site chose; undefined if it chooses one when room is reserved. */
export function preflight(context: Context, vm: Moving, to: Target, done: Done<Target>): void {
  const { agreement, asking, config, ports } = context
  const { id, name, spec, running, epoch, disks, host: from } = vm
  const connected = new Set([config.identity.peer, ...ports.transport.connected()])
  const there = peersOfSite(agreement.mesh.state, to.site).filter((each) => connected.has(each))
  const isOwnSite = to.site === config.identity.site
  const peer = isOwnSite ? config.identity.peer : (there.find((each) => each === to.host) ?? there[0])
  if (peer === undefined) {
    const why = 'no peer of that site is connected'
    return done(failed({ code: 'MOVE_REFUSED', vm: name, why, next: 'godwit peer list' }))
  }
  const bytes = disks.reduce((sum, disk) => sum + disk.bytes, 0)
  const question: SiteQuestion = {
    vm: id,
    name,
    spec: roomiest(spec, running),
    host: to.host ?? null,
    epoch,
    bytes,
    from,
  }
  asking.there(peer, 'move.check', question, (chosen) => {
    if (!chosen.ok) return done(isUnknown(chosen) ? ok(to) : chosen)
    const { host } = chosen.value as { host: PeerId }
    const target = { ...to, host }
    // The move itself asks a host that this one is not connected to.
    if (!connected.has(host)) return done(ok(target))
    const engine = askedEngine(context, id)
    const asked: HostQuestion = engine === undefined ? { vm: id, spec } : { vm: id, spec, engine }
    asking.there(host, 'move.check-host', asked, (checked) => {
      if (!checked.ok) return done(isUnknown(checked) ? ok(target) : checked)
      const compared = withCpuCompared(context, vm, { ...target, ...(checked.value as HostAnswer) })
      if (!compared.ok) return done(compared)
      const answered = compared.value
      if (running === undefined || answered.whyCold !== '') return done(ok(answered))
      asking.there(host, 'move.check-host', { vm: id, spec: running }, (asItRuns) => {
        if (asItRuns.ok) return done(ok(answered))
        const { failure } = asItRuns
        if (failure.code !== 'MOVE_REFUSED') return done(asItRuns)
        done(
          ok({
            ...answered,
            whyCold: `for the hardware that it has until its next start, ${spelled(failure.why)}`,
          }),
        )
      })
    })
  })
}

const isUnknown = (outcome: Outcome<unknown>): boolean =>
  !outcome.ok && outcome.failure.code === 'UNSUPPORTED'
