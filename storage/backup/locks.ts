/**
 * Keeps a sweep (sweep.ts) and the backups that are being written apart, also between hosts. Each writes a lock object, then lists all.
 * Of two that begin together, at least one sees the other: a sweep gives way, and a backup waits.
 *
 * The lock of a host that has died is deleted by the next one, by the clock of the place. Its owner may only have been slow, so it looks
 * for its lock *after* it has written its record: if the lock is still there, every later sweep sees that record.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { isFolder, type Listed, type Objects, unusable } from './objects.ts'
import { randomName } from './repository.ts'

export type Lock = {
  /** @throws GodwitError if another host has taken it for dead. */
  confirm(): Promise<void>
  release(): Promise<void>
}

/** `peer` stays the same through restarts, and `run` does not. Both are letters and digits. */
export type Owner = { readonly peer: string; readonly run: string }

const RENEW_MS = 60_000
/** Without a renewal. Longer than the deadline of any request to a bucket but that of a whole pack. */
export const STALE_MS = 10 * 60_000
const LOOK_MS = 1_000
/** A sweep copies up to a sixth of a repository. */
const WAIT_MS = 6 * 3_600_000

const LOCK = /^locks\/(write|sweep)-(\w+)-(\w+)-[0-9a-f]{32}$/

/** Waits until no sweep runs. */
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

/** Undefined while a backup is written, or another sweep runs. */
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
    // An empty file needs no block, so a full disk can be swept. Not every bucket takes an empty object.
    await objects.put(name, Buffer.from(isFolder(objects.place) ? '' : '\n'))
    return name
  }
  let own = await write()
  let isLost = false
  let last: Promise<unknown> = Promise.resolve()
  const inTurn = <T>(work: () => Promise<T>): Promise<T> => {
    const result = last.then(work)
    last = result.catch(() => {})
    return result
  }

  async function listed(): Promise<{ mine: Listed; rest: Listed[] }> {
    const all = (await objects.list('locks/')).filter(({ name }) => LOCK.test(name))
    const mine = all.find(({ name }) => name === own)
    isLost ||= mine === undefined
    if (isLost || mine === undefined) throw unusable(objects.place, 'the lock of this peer is gone')
    return { mine, rest: all.filter((each) => each !== mine) }
  }

  /** Under a new name: writing the old one again would hide that it was deleted. */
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
    // An owner that has seen its old lock until now has written the next one before.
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
