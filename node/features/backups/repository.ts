/** Wraps the backup port (storage/backup/backups.ts) as routines for one repository. */
import { type Done, refuse } from '../../../protocols/outcome.ts'
import type {
  Access,
  Backup,
  Listing,
  Login,
  Marker,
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
import { printKey } from '../../../storage/backup/sealing.ts'
import { type Routine, waitFor } from '../../base/routine.ts'
import { isLimited } from '../../state/access/site-rights.ts'
import { transferOutside } from '../../toolkit/outside-transfers.ts'
import { fingerprintOf, sealForOwner } from '../../vm/user-data/owner-key.ts'
import { offerAgain } from './offers.ts'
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
    access: () => waitFor<Access>((done) => port.access(place, done)),
    marker: (login?: Login) => waitFor<Marker>((done) => port.marker(place, login, done)),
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
      yield* waitFor((done) => port.writeSealedKey(place, id, key, sealed, done))
      return true
    },
    /**
     * Replaces the repository's key if a stolen host may have it, and returns the new key. A site without an owner's key
     * keeps the old one, because the new key would exist only on its hosts.
     */
    *renewKey(): Routine<string | undefined> {
      const { agreement, config, ports } = context
      const { owner } = agreement.site.state
      const stolen = stolenHolders(context)
      if (owner === undefined || stolen.length === 0) return undefined
      const key = printKey(Buffer.from(ports.secrets.make()))
      const sealed = sealForOwner({ key }, owner.key, () => ports.secrets.make())
      const renewal = { key, stolen, site: config.identity.site, owner: fingerprintOf(owner.key), sealed }
      if (!(yield* waitFor<boolean>((done) => port.renewKey(place, renewal, done)))) return undefined
      ports.events.record('backup-key-replaced', { place })
      offerAgain(context, place)
      return key
    },
  }
}

/** Returns the stolen hosts that may have a key of this peer. Other trusted sites count, because they may share a repository. */
const stolenHolders = ({ agreement: { mesh }, config }: Context): string[] =>
  Object.values(mesh.state.removed ?? {}).flatMap(({ id, isStolen, site }) =>
    isStolen && (site === config.identity.site || !isLimited(mesh.state, site)) ? id : [],
  )
