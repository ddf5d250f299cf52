/** Wraps the backup port (storage/backup/backups.ts) as routines for one repository. */
import { type Done, refuse } from '../../../protocols/outcome.ts'
import type {
  Backup,
  Listing,
  Login,
  Named,
  Opened,
  Opening,
  Order,
  SetupVersion,
  Swept,
  Task,
  Verified,
} from '../../../storage/backup/backups.ts'
import type { Drill } from '../../../storage/backup/repository.ts'
import { type Routine, waitFor } from '../../base/routine.ts'
import { transferOutside } from '../../toolkit/outside-transfers.ts'
import { fingerprintOf, sealForOwner } from '../../vm/user-data/owner-key.ts'
import type { Context } from './context.ts'

/**
 * Returns the operations on the repository at the folder or bucket `place`.
 * @throws GodwitError UNSUPPORTED on a peer without backup support.
 */
export function repositoryAt(context: Context, place: string) {
  const port = context.ports.backups ?? refuse({ code: 'UNSUPPORTED', what: 'backups on this peer' })

  /** Runs a repository task. At a metered site, a task on an S3 bucket waits for the site's data budget. */
  function* metered<T>(task: Task, work: (task: Task, done: Done<T>) => void): Routine<T> {
    if (!context.budgets.isMetered() || !place.startsWith('s3://'))
      return yield* waitFor<T>((done) => work(task, done))
    const url = (yield* waitFor<string | undefined>((done) => port.endpoint(place, done))) ?? ''
    const start = (count: (bytes: number) => void, done: Done<T>): { cancel(): void } => {
      const attempt = new AbortController()
      work({ ...task, count, signal: attempt.signal }, done)
      return { cancel: () => attempt.abort() }
    }
    const { onWait = () => {}, signal } = task
    return yield* transferOutside(context, { url, purpose: 'replicas', onWait, signal, start })
  }

  return {
    open: (opening: Opening) => waitFor<Opened>((done) => port.open(place, opening, done)),
    disconnect: () => waitFor((done) => port.disconnect(place, done)),
    list: (vm?: string) => waitFor<Listing>((done) => port.list(place, vm, done)),
    save: (order: Order, task: Task) => metered<Backup>(task, (...rest) => port.save(place, order, ...rest)),
    load: (backup: Backup, task: Task) => metered<void>(task, (...rest) => port.load(place, backup, ...rest)),
    verify: (backups: readonly Backup[], task: Task) =>
      metered<Verified>(task, (...rest) => port.verify(place, backups, ...rest)),
    forget: (backups: readonly Named[]) => waitFor((done) => port.forget(place, backups, done)),
    sweep: (task: Task) => metered<Swept | undefined>(task, (...rest) => port.sweep(place, ...rest)),
    lastDrill: (vm: string) => waitFor<Drill | undefined>((done) => port.lastDrill(place, vm, done)),
    noteDrill: (vm: string, drill: Drill) => waitFor((done) => port.noteDrill(place, vm, drill, done)),
    setups: (site?: string) => waitFor<SetupVersion[]>((done) => port.setups(place, site, done)),
    readSetup: (version: SetupVersion) => waitFor((done) => port.readSetup(place, version, done)),
    writeSetup: (version: SetupVersion, content: object) =>
      waitFor((done) => port.writeSetup(place, version, content, done)),
    sealedKey: (owner: string, login?: Login) =>
      waitFor<string | undefined>((done) => port.sealedKey(place, owner, login, done)),
    /** Lets the owner's key of this peer's site open the repository. Returns whether the site has such a key. */
    *sealKeyForOwner(): Routine<boolean> {
      const { owner } = context.agreement.site.state
      if (owner === undefined) return false
      const id = fingerprintOf(owner.key)
      const key = yield* waitFor<string | undefined>((done) => port.keyToSeal(place, id, done))
      if (key === undefined) return true
      const sealed = sealForOwner({ key }, owner.key, () => context.ports.secrets.make())
      yield* waitFor((done) => port.writeSealedKey(place, id, sealed, done))
      return true
    },
  }
}
