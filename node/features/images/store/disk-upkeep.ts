/**
 * Defines the background loops that keep this host from storing the data of its disks twice (`Upkeep` in
 * node/drivers/disks.ts).
 */
import type { VmId } from '../../../../protocols/ids.ts'
import { must } from '../../../../protocols/outcome.ts'
import { attempt, waitFor } from '../../../base/routine.ts'
import type { Agreement } from '../../../cluster/agreement/agreement.ts'
import type { Drivers } from '../../../drivers/drivers.ts'
import type { Vms } from '../../../reconcile/vms.ts'
import type { Loop } from '../../../toolkit/loops.ts'
import type { Retention } from './retention.ts'

type Context = {
  readonly retention: Pick<Retention, 'deletedRoom' | 'shortRoom'>
  readonly agreement: Pick<Agreement, 'site'>
  readonly ports: { readonly drivers: Pick<Drivers, 'disks' | 'pairing'> }
  readonly vms: Pick<Vms, 'deleted' | 'grants' | 'hasGrantedDisks' | 'isSettled' | 'promisedTo'>
}

const LOOK_MS = 5_000
const RETRY_MS = 30_000

const ROW = {
  on: 'every-peer',
  outlastsRemoval: true,
  delayMs: LOOK_MS,
  retryMs: RETRY_MS,
  due: ({ ports: { drivers }, vms }: Context): boolean =>
    drivers.disks.upkeep !== undefined &&
    vms.isSettled &&
    vms.grants().length + drivers.pairing.copies.all().length + drivers.disks.keptCopies().length > 0,
} as const

const settledIn = (vms: Context['vms']): VmId[] =>
  vms.grants().flatMap(({ vm }) => (vms.hasGrantedDisks(vm) && !vms.promisedTo(vm) ? vm : []))

export const DISK_MERGES: Loop<Context> = {
  ...ROW,
  name: 'disk-merges',
  delayMs: ({ ports }) => ports.drivers.disks.upkeep?.lookMs ?? LOOK_MS,
  *run({ agreement, ports, vms }) {
    for (let hasMerged = true; hasMerged;) {
      const here = settledIn(vms)
      const leaving = here.filter((vm) => agreement.site.state.vms[vm]?.move !== undefined)
      hasMerged = yield* waitFor<boolean>((done) => ports.drivers.disks.upkeep?.merge(here, leaving, done))
    }
  },
}

export const SHORT_ROOM: Loop<Context> = {
  ...ROW,
  name: 'short-room',
  due: (context) =>
    ROW.due(context) ||
    context.vms.deleted().length > 0 ||
    !!context.agreement.site.state.deletedVolumes?.length,
  run: ({ retention: { shortRoom } }) => (shortRoom.isShort() ? shortRoom.makeRoom() : undefined),
}

export const HELD_BASES: Loop<Context> = {
  ...ROW,
  name: 'held-bases',
  run: ({ ports }) => waitFor((done) => ports.drivers.disks.upkeep?.holdBases(done)),
}

export const POOL_CHANGES: Loop<Context> = {
  ...ROW,
  name: 'pool-changes',
  due: (context) => (context.ports.drivers.disks.pools?.().length ?? 0) > 0 && ROW.due(context),
  *run({ agreement, ports, retention: { deletedRoom }, vms }) {
    const staying = settledIn(vms).filter((vm) => agreement.site.state.vms[vm]?.move === undefined)
    for (;;) {
      const changed = yield* attempt(
        waitFor<void>((done) => ports.drivers.disks.upkeep?.changePools(staying, done)),
      )
      const pool = changed.ok ? undefined : yield* deletedRoom.poolThatHelps(changed.failure)
      if (pool === undefined || !(yield* deletedRoom.giveUpOldest(pool))) return must(changed)
    }
  },
}
