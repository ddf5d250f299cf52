/**
 * Keeps a sweep (sweep.ts) from running while backups are being written, even by other hosts. Each writes a lock
 * object, then lists all locks. If two begin together, at least one sees the other's lock: a sweep then gives up, and a
 * backup waits.
 *
 * The next host that takes a lock deletes the stale lock of a dead host, judging its age by the repository's clock. The
 * lock's owner may only have been slow, so it checks its lock *after* it has written its backup's record. If the lock
 * is still there, every later sweep sees that record.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { turns } from '../files/system/turns.ts'
import { isFolder, type Listed, type Objects, unusable } from './objects.ts'
import { randomName } from './repository.ts'

export type Lock = {
  /**
   * Checks that the lock still exists.
   * @throws GodwitError if another host has deleted the lock as stale.
   */
  confirm(): Promise<void>
  release(): Promise<void>
}

/** The owner of a lock. `peer` stays the same across restarts, and `run` changes. Both consist of letters and digits. */
export type Owner = { readonly peer: string; readonly run: string }

const RENEW_MS = 60_000
/**
 * A lock is stale after this long without a renewal. This exceeds the timeout of any request to a bucket, except the
 * upload of a whole pack.
 */
export const STALE_MS = 10 * 60_000
const LOOK_MS = 1_000
/**
 * The longest time that a backup waits for a sweep (the repository's garbage collection), which may copy up to a sixth
 * of the repository.
 */
const WAIT_MS = 6 * 3_600_000

const LOCK = /^locks\/(write|sweep)-(\w+)-(\w+)-[0-9a-f]{32}$/

/** Takes a lock for writing a backup, and waits until no sweep (the deletion of the repository's unused data) runs. */
export async function lockToWrite(
  objects: Objects,
  owner: Owner,
  signal: AbortSignal,
  waits: () => void,
): Promise<Lock> {
  const lock = await take(objects, 'write', owner)
  try {
    for (let waitedMs = 0; (await lock.others()).includes('sweep'); waitedMs += LOOK_MS) {
      if (waitedMs > WAIT_MS) throw unusable(objects.place, 'it has been pruned for hours')
      waits()
      await sleep(LOOK_MS, undefined, { signal })
    }
    return lock
  } catch (error) {
    await lock.release()
    throw error
  }
}

/**
 * Takes the exclusive lock for a sweep (garbage collection) of the backup repository. Returns `undefined` while a
 * backup is being written, or another sweep runs.
 */
export async function lockToSweep(objects: Objects, owner: Owner): Promise<Lock | undefined> {
  const lock = await take(objects, 'sweep', owner)
  let isAlone = false
  try {
    isAlone = (await lock.others()).length === 0
    return isAlone ? lock : undefined
  } finally {
    if (!isAlone) await lock.release()
  }
}

async function take(
  objects: Objects,
  kind: string,
  { peer, run }: Owner,
): Promise<Lock & { others(): Promise<string[]> }> {
  const write = async (): Promise<string> => {
    const name = `locks/${kind}-${peer}-${run}-${randomName()}`
    // In a folder the lock is an empty file, which needs no disk block, so garbage can be collected on a full disk. In
    // a bucket it has one byte, because some servers reject empty objects.
    await objects.put(name, Buffer.from(isFolder(objects.place) ? '' : '\n'))
    return name
  }
  let own = await write()
  let isLost = false
  const inTurn = turns()

  async function listed(): Promise<{ mine: Listed; rest: Listed[] }> {
    const all = (await objects.list('locks/')).filter(({ name }) => LOCK.test(name))
    const mine = all.find(({ name }) => name === own)
    isLost ||= mine === undefined
    if (isLost || mine === undefined) throw unusable(objects.place, 'the lock of this peer is gone')
    return { mine, rest: all.filter((each) => each !== mine) }
  }

  /**
   * Renews this peer's lock on the backup repository by writing a lock object with a new name. Rewriting the old name
   * would hide that another host had deleted the lock.
   */
  async function renew(): Promise<void> {
    const next = await write()
    let unused = next
    try {
      await listed()
      ;[unused, own] = [own, next]
    } finally {
      await objects.remove(unused)
    }
  }

  async function others(): Promise<string[]> {
    const { mine, rest } = await listed()
    const dead = rest.filter(({ changedMs, name }) => {
      const [, , itsPeer, itsRun] = LOCK.exec(name) ?? []
      return (itsPeer === peer && itsRun !== run) || Math.abs(mine.changedMs - changedMs) > STALE_MS
    })
    for (const { name } of dead) await objects.remove(name)
    // The locks are listed again after a deletion. An owner that renewed its lock just in time wrote the new lock
    // before it checked the old one, so the second listing shows it.
    const live = dead.length === 0 ? rest : (await listed()).rest
    return live.map(({ name }) => LOCK.exec(name)?.[1] ?? '')
  }

  const renewals = setInterval(() => void inTurn(renew).catch(() => {}), RENEW_MS).unref()
  return {
    others: () => inTurn(others),
    confirm: () => inTurn(async () => void (await listed())),
    release() {
      clearInterval(renewals)
      return inTurn(() => objects.remove(own)).catch(() => {})
    },
  }
}
