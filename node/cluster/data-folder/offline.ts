/**
 * Runs `raft recover`, `raft snapshot restore` and `peer replace` on the data folder of a stopped peer: first shows what they do,
 * then does it.
 */
import { join } from 'node:path'
import { printGeneration } from '../../../protocols/epoch.ts'
import { GodwitError } from '../../../protocols/errors.ts'
import { must, type Outcome, ok } from '../../../protocols/outcome.ts'
import { newPrivateKey, seedOf } from '../../../protocols/libp2p/identity.ts'
import { peerOf } from '../../../protocols/raft/member.ts'
import { openJournal } from '../../../storage/hypercore/journal.ts'
import type { JournalEntry } from '../../../storage/journal.ts'
import type { LevelStore } from '../../../storage/level/store.ts'
import { type Recoverable, recoverOwner } from '../../../storage/raft-log.ts'
import { type Identity, replacedIn } from '../../../storage/records.ts'
import { decodeSnapshotFile } from '../../../storage/snapshot-file.ts'
import type { Config } from '../../base/config/config.ts'
import { MESH_GROUP, siteGroupOf } from '../../state/genesis.ts'
import type { MeshState } from '../../state/mesh.ts'
import { isLimited } from '../../state/access/site-rights.ts'
import type { SiteState } from '../../state/site.ts'
import { checkStore } from './binding-check.ts'
import { dice } from './dice.ts'
import { withOwnFolder, write, nextBoot, privateKeyOf } from './open.ts'
import { openMark } from './outside-mark.ts'
import {
  type FoundLog,
  logOfSnapshot,
  meshStateIn,
  newestLog,
  newGeneration,
  survivingLog,
} from './recover.ts'
import { confirmOps, vmsToConfirm } from './unconfirmed-vms.ts'
import { ifUndamaged } from '../raft/open-log.ts'
import { type Replacement, replacement } from './replace.ts'
import { many } from '../../../protocols/wording/plural.ts'

/**
 * The description of the new generation that the recovery of a Raft group starts. The commands also print it as JSON,
 * so its field names must not change.
 */
export type Begun = {
  readonly group: string
  readonly generation: number
  readonly generationName: string
  /** The index of the last log entry that is kept. */
  readonly index: number
  readonly peer: string
  /** Names of the other voters, whose logs are quarantined. */
  readonly lost: readonly string[]
  /** A text with the numbers of peers, VMs and other objects in the recovered state. */
  readonly kept: string
  /** Number of entries after `index`, which may have been committed or not. */
  readonly proposed: number
  /** Names of the VMs that an operator must confirm before they start here (unconfirmed-vms.ts). */
  readonly claims: readonly string[]
}

export type Prepared = {
  readonly begun: Begun
  /**
   * The VMs in `claims` (those that an operator must confirm before they start here) that are exempt from confirmation:
   * the data folder is as new as the mark file outside it, so it was moved, not restored.
   */
  readonly confirmedByMark: readonly string[]
  /** Whether this recovery of the mesh makes this peer's limited site a trusted site. */
  readonly takesOver: boolean
  /**
   * Writes the new generation durably, and adds an entry to the journal.
   * @param here The names of the VMs that are confirmed to run on no other host.
   */
  begin(here: readonly string[]): Promise<Outcome<void>>
  close(): Promise<void>
}

type Folder = { readonly store: LevelStore; readonly identity: Identity }
export type DataFolderPaths = Pick<Config, 'dataDir' | 'markDir'>

/**
 * Prepares `raft recover` from the newest log of a group in the data folder.
 * @param typed The name of a group; `site` stands for the group of this peer's site.
 */
export const prepareRecovery = (
  config: DataFolderPaths,
  typed: string,
  mayTakeOver = false,
): Promise<Outcome<Prepared>> =>
  prepare(config, { kind: 'recover', mayTakeOver }, ({ store, identity }) => {
    const group = typed === 'site' ? siteGroupOf(identity) : typed
    requireGroup(group, identity, store)
    return { group, ...newestLog(store, group) }
  })

/**
 * Prepares `raft snapshot restore` from the bytes of a snapshot file.
 * @param path Names the snapshot in errors.
 */
export const prepareRestore = (
  config: DataFolderPaths,
  bytes: Uint8Array,
  path: string,
  mayTakeOver = false,
): Promise<Outcome<Prepared>> =>
  prepare(config, { kind: 'restore', mayTakeOver }, ({ store, identity }) => {
    const file = decodeSnapshotFile(bytes, path)
    if (file.cluster !== identity.mesh) {
      throw new GodwitError({
        code: 'DATA_FOREIGN',
        folder: path,
        found: `mesh ${file.cluster}`,
        wanted: `mesh ${identity.mesh}`,
      })
    }
    requireGroup(file.group, identity, store)
    const owner = recoverOwner(store, file.group)
    const current = ifUndamaged(() => survivingLog(store, file.group))
    const restored = logOfSnapshot(file, owner)
    const log = { ...restored, term: Math.max(restored.term, current?.term ?? 0) }
    return { group: file.group, log, floor: owner?.generation ?? 0 }
  })

/** @throws GodwitError NOT_FOUND unless this peer is in the group, or keeps a copy of its log. */
function requireGroup(group: string, identity: Identity, store: Recoverable): void {
  if (group === MESH_GROUP || group === siteGroupOf(identity)) return
  if (ifUndamaged(() => recoverOwner(store, group)) !== undefined) return
  throw new GodwitError({ code: 'NOT_FOUND', what: 'group', name: group })
}

function prepare(
  config: DataFolderPaths,
  { kind, mayTakeOver }: { readonly kind: string; readonly mayTakeOver: boolean },
  findLog: (folder: Folder) => FoundLog & { readonly group: string },
): Promise<Outcome<Prepared>> {
  return withOwnFolder(config, (store, identity) => {
    const outside = openMark(config, identity)
    const checked = checkStore(store, outside.found, outside.facts)
    if (checked.kind === 'mismatch') throw new GodwitError({ code: 'DATA_MISMATCH', why: checked.why })
    const { group, log, ...found } = findLog({ store, identity })
    const mesh = meshStateIn(store)
    const names = group === MESH_GROUP ? (log.envelope.state as MeshState) : mesh
    const unconfirmed =
      group === siteGroupOf(identity)
        ? vmsToConfirm(store, identity.peer, log.envelope.state as SiteState)
        : []
    const takesOver =
      group === MESH_GROUP && [mesh, names].some((each) => each && isLimited(each, identity.site))
    if (takesOver && !mayTakeOver)
      throw new GodwitError({ code: 'SITE_LIMITED', what: 'a recovery of the mesh', site: identity.siteName })
    const options = { ...found, mesh, kind, wallMs: Date.now() }
    const next = newGeneration(store, group, identity, log, options, dice)
    const begun: Begun = {
      group,
      generation: next.generation,
      generationName: printGeneration(next.generation),
      index: log.index,
      peer: identity.peerName,
      lost: next.lost.map((member) => names?.peers[peerOf(member)]?.name ?? peerOf(member).slice(-8)),
      kept: countsOf(log.envelope.state),
      proposed: log.proposed ?? 0,
      claims: unconfirmed.map(({ name }) => name),
    }
    const begin = async (here: readonly string[]): Promise<Outcome<void>> => {
      const confirmed = unconfirmed.filter(({ name }) => here.includes(name))
      const ops = [...next.ops, ...confirmOps(store, confirmed)]
      const written = await write(store, ops)
      if (written.ok)
        must(await note(config, store, { kind, subject: group, text: describeBegun(begun, here) }))
      return written
    }
    const confirmedByMark = replacedIn(store)?.newest === true ? begun.claims : []
    return { begun, confirmedByMark, takesOver, begin, close: () => store.close() }
  })
}

function countsOf(state: object): string {
  const count = (key: string): number => Object.keys((state as Record<string, object>)[key] ?? {}).length
  if ('homes' in state) return ` (${many(count('peers'), 'peer')}, ${many(count('sites'), 'site')})`
  return ` (${many(count('hosts'), 'host')}, ${many(count('vms'), 'VM')}, ${many(count('images'), 'image')})`
}

function describeBegun({ generationName, index, lost, peer }: Begun, here: readonly string[]): string {
  const confirmed = here.length === 0 ? '' : `; confirmed to run on no other host: ${here.join(', ')}`
  return `generation ${generationName} begins with ${peer} alone, from entry ${index}; without ${lost.join(', ') || 'nobody'}${confirmed}`
}

type PreparedReplacement = {
  readonly replacement: Replacement
  /**
   * Carries out `peer replace`: durably updates the data folder and the mark file outside it, and adds an entry to the
   * journal.
   */
  replace(): Promise<Outcome<void>>
  close(): Promise<void>
}

export function prepareReplacement(config: DataFolderPaths): Promise<Outcome<PreparedReplacement>> {
  return withOwnFolder(config, (store, identity) => {
    const outside = openMark(config, identity)
    const { found, facts } = outside
    const prepared = replacement(store, identity, { outside: found, facts, wallMs: Date.now() }, dice)
    const replace = async (): Promise<Outcome<void>> => {
      const written = await write(store, prepared.ops)
      if (!written.ok) return written
      // The next start writes the data folder's mark file if it is missing. But it would refuse a damaged one, which
      // therefore must be overwritten now.
      const marked = await new Promise<Outcome<void>>((done) => outside.write(prepared.binding, done))
      if (!marked.ok && found.kind === 'damaged') return marked
      const { peer, incarnation, why, vms } = prepared.replacement
      const text = `incarnation ${incarnation} begins; grants to confirm: ${vms.join(', ') || 'none'}. ${why}`
      return note(config, store, { kind: 'replace', subject: peer, text })
    }
    return { replacement: prepared.replacement, replace, close: () => store.close() }
  })
}

/** Writes a warning into the journal. Like each start of the peer, it uses a journal of its own. */
async function note(
  { dataDir }: DataFolderPaths,
  store: LevelStore,
  entry: Omit<JournalEntry, 'atMs'>,
): Promise<Outcome<void>> {
  const boot = await nextBoot(store)
  if (!boot.ok) return boot
  const seed = seedOf(privateKeyOf(dataDir, newPrivateKey))
  const journal = openJournal({ folder: join(dataDir, 'journal'), seed, boot: boot.value })
  journal.append({ level: 'warn', atMs: Date.now(), ...entry })
  await journal.close()
  return ok(undefined)
}
