/**
 * Implements the port of backups.ts on real folders and buckets. Each *place* (the location of a repository) that is in
 * use has a process of its own (place-process.ts). So neither the size of a repository nor a mount that hangs affects
 * the peer, or the work on another place.
 *
 *   none ──a call──▶ working ◀──▶ silent ──a job is cancelled, or GIVE_UP_MS──▶ killed ──it exits──▶ none
 *                       └──IDLE_MS without a call, or another place needs a process──▶ none
 *
 * While a place is silent (it does not answer), its jobs wait, and all other calls fail at once.
 *
 * Invariant: a place has one process at a time. A new process deletes the locks of the previous process, which must
 * have stopped writing by then.
 */
import { hash, randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { GodwitError } from '../../protocols/errors.ts'
import type { ImageId } from '../../protocols/ids.ts'
import { Shaper } from '../../protocols/libp2p/shaper.ts'
import { PLACE_SILENT_MS } from '../../protocols/limits.ts'
import type { Done } from '../../protocols/outcome.ts'
import { Child } from '../files/workers/child.ts'
import { capHandlers } from '../files/import/outside-rate.ts'
import { answer } from '../images/answer-promise.ts'
import { type Backups, type Intake, SILENT_PHASE, silentPlace, type Stores, type Task } from './backups.ts'
import type { LocalImages } from './local-images.ts'
import { unusable } from './objects.ts'
import type { Work } from './place-process.ts'
import type { PlaceTerms } from './place-work.ts'

/**
 * How long a repository's idle child process is kept, so that the consecutive backups of a schedule share the index in
 * its memory.
 */
const IDLE_MS = 30_000
/**
 * A backup repository's child process is killed when the repository has not answered for this long. By then other hosts
 * regard the process's locks as stale (locks.ts).
 */
const GIVE_UP_MS = 10 * 60_000
/** The time that jobs get to release their locks when the peer stops. */
const CLOSE_MS = 5_000
/**
 * How often within PLACE_SILENT_MS the peer checks the state of a repository's process. A process that is stopped or
 * blocked in the kernel at every check cannot report anything, so its repository counts as not answering.
 */
const LOOKS = 6
/**
 * The size of the process's libuv thread pool. With Node's default of four, slow writes would delay the probe of
 * silence.ts.
 */
const FILE_THREADS = '48'

/**
 * Returns the real `Backups` port.
 *
 * @param folder The parent of the folders `backup-places`, for keys and credentials, and `backup-cache`. @param peer
 * The id of this peer.
 */
export function openBackups(
  folder: string,
  peer: string,
  stores: Stores,
  { shaper = new Shaper(), silentMs = PLACE_SILENT_MS } = {},
): Backups & { close(): Promise<void> } {
  const processes = new Map<string, PlaceProcess>()
  const placesFolder = join(folder, 'backup-places')
  const fileOf = (place: string): string => join(placesFolder, `${hashOf(place)}.json`)
  let run = newRun()
  let isClosed = false

  function start(place: string): PlaceProcess {
    for (const other of processes.values()) other.endIfIdle()
    const terms = {
      place,
      file: fileOf(place),
      cacheFolder: join(folder, 'backup-cache', hashOf(place)),
      owner: { peer, run },
      silentMs,
    }
    const started = new PlaceProcess(terms, stores, shaper, (isClean) => {
      processes.delete(place)
      // The run id in lock names changes only after an unclean exit. Two locations may be the same repository, and
      // processes with different run ids would delete each other's locks as stale.
      if (!isClean) run = newRun()
    })
    processes.set(place, started)
    return started
  }

  function call<T>(place: string, method: Work['method'], args: unknown[], done: Done<T>, task?: Task): void {
    answer(done, async () => {
      const ending = processes.get(place)?.exiting
      if (ending !== undefined) await ending
      if (isClosed) throw cancelled(place)
      return (processes.get(place) ?? start(place)).call<T>(method, args, task)
    })
  }

  return {
    isSilent: (place) => processes.get(place)?.isSilent === true,
    open: (place, opening, done) => call(place, 'open', [opening], done),
    places: (done) => answer(done, async () => (await import('./known-places.ts')).usedPlaces(placesFolder)),
    disconnect: (place, done) =>
      answer(done, async () => (await import('./known-places.ts')).markDisconnected(fileOf(place))),
    access: (place, done) =>
      answer(done, async () => {
        const { accessIn, readKnown } = await import('./known-places.ts')
        return accessIn(await readKnown(fileOf(place)))
      }),
    marker: (place, login, done) => call(place, 'marker', [login], done),
    renewKey: (place, renewal, done) => call(place, 'renewKey', [renewal], done),
    endpoint: (place, done) => call(place, 'endpoint', [], done),
    list: (place, vm, done) => call(place, 'list', [vm], done),
    save: (place, order, task, done) => call(place, 'save', [order], done, task),
    load: (place, backup, task, done) => call(place, 'load', [backup], done, task),
    verify: (place, backups, task, done) => call(place, 'verify', [backups], done, task),
    forget: (place, backups, done) => call(place, 'forget', [backups], done),
    sweep: (place, task, done) => call(place, 'sweep', [], done, task),
    lastDrill: (place, vm, done) => call(place, 'lastDrill', [vm], done),
    noteDrill: (place, vm, drill, done) => call(place, 'noteDrill', [vm, drill], done),
    setups: (place, site, done) => call(place, 'setups', [site], done),
    readSetup: (place, version, done) => call(place, 'readSetup', [version], done),
    writeSetup: (place, version, content, done) => call(place, 'writeSetup', [version, content], done),
    keyToSeal: (place, owner, done) => call(place, 'keyToSeal', [owner], done),
    writeSealedKey: (place, owner, key, sealed, done) =>
      call(place, 'writeSealedKey', [owner, key, sealed], done),
    sealedKey: (place, owner, login, done) => call(place, 'sealedKey', [owner, login], done),
    async close() {
      isClosed = true
      await Promise.all(processes.values().map((each) => each.close()))
    },
  }
}

type Figures = Parameters<Task['progress']>[0]
/** A call in progress. `phase` is the last phase that its task has reported. */
type OpenCall = { readonly task: Task | undefined; readonly fail: (error: Error) => void; phase: string }

class PlaceProcess {
  isSilent = false
  readonly #place: string
  readonly #child: Child
  readonly #open = new Map<number, OpenCall>()
  readonly #killed = Promise.withResolvers<void>()
  /** Whether the process has reported that its repository does not answer. */
  #isPlaceSilent = false
  /** How many checks in a row have found the process stopped or blocked. */
  #heldLooks = 0
  #giveUp: NodeJS.Timeout | undefined
  #lastId = 0

  constructor(terms: PlaceTerms, stores: Stores, shaper: Shaper, onExit: (isClean: boolean) => void) {
    const ended = new AbortController()
    // A peer without backups does not load this code.
    const loaded = import('./local-images.ts').then(({ localImages }) =>
      localImages(stores, ended.signal, (image) => this.#intakeOf(image)),
    )
    this.#place = terms.place
    this.#child = new Child({
      file: new URL('place-process.ts', import.meta.url),
      args: [JSON.stringify(terms)],
      env: { UV_THREADPOOL_SIZE: FILE_THREADS },
      idleMs: IDLE_MS,
      errorOf: (why) => unusable(terms.place, `the process that works on it has ended: ${why}`),
      handlers: {
        ...capHandlers(shaper),
        images: async ({ args, method }: { method: keyof LocalImages; args: unknown[] }) => {
          const value = await (Reflect.apply((await loaded)[method], undefined, args) as Promise<unknown>)
          return { value, transfer: method === 'read' ? [(value as Uint8Array<ArrayBuffer>).buffer] : [] }
        },
        progress: ({ figures, id }: { id: number; figures: Figures }) => ({
          value: this.#progress(id, figures),
        }),
        count: ({ bytes, id }: { id: number; bytes: number }) => ({
          value: this.#open.get(id)?.task?.count?.(bytes),
        }),
        silence: (isSilent: boolean) => {
          this.#isPlaceSilent = isSilent
          return { value: this.#updateSilence() }
        },
      },
    })
    const looks = setInterval(() => {
      this.#heldLooks = this.#child.isHeld() ? this.#heldLooks + 1 : 0
      this.#updateSilence()
    }, terms.silentMs / LOOKS).unref()
    void this.#child.exited.then((isClean) => {
      clearInterval(looks)
      clearTimeout(this.#giveUp)
      ended.abort()
      onExit(isClean)
    })
  }

  async call<T>(method: Work['method'], args: readonly unknown[], task: Task | undefined): Promise<T> {
    if (task?.signal.aborted) throw cancelled(this.#place)
    if (this.isSilent) throw silentPlace(this.#place)
    const id = ++this.#lastId
    const failed = Promise.withResolvers<never>()
    const cancel = (): void => {
      this.#child.calls.call('cancel', id).catch(() => {})
      if (this.isSilent) this.#kill()
    }
    this.#open.set(id, { task, fail: failed.reject, phase: 'starting' })
    task?.signal.addEventListener('abort', cancel)
    try {
      return await Promise.race([this.#child.calls.call<T>('work', { id, method, args }), failed.promise])
    } finally {
      task?.signal.removeEventListener('abort', cancel)
      this.#open.delete(id)
    }
  }

  /**
   * A promise for the exit of a process that is shutting down. It is `undefined` if the process still takes calls, or
   * hangs.
   */
  get exiting(): Promise<unknown> | undefined {
    return this.#child.isEnding && !this.isSilent ? this.#child.exited : undefined
  }

  endIfIdle(): void {
    if (this.#open.size === 0 && !this.isSilent) this.#child.retire()
  }

  async close(): Promise<void> {
    this.#child.retire()
    const timer = setTimeout(() => this.#kill(), this.isSilent ? 0 : CLOSE_MS)
    await Promise.race([this.#child.exited, this.#killed.promise])
    clearTimeout(timer)
  }

  #intakeOf(image: ImageId): Intake | undefined {
    return this.#open.values().find(({ task }) => task?.intake?.images.includes(image))?.task?.intake
  }

  #progress(id: number, figures: Figures): void {
    const call = this.#open.get(id)
    if (call !== undefined && figures.phase !== undefined) call.phase = figures.phase
    call?.task?.progress(figures)
  }

  #updateSilence(): void {
    const isSilent = this.#isPlaceSilent || this.#heldLooks >= LOOKS
    if (isSilent === this.isSilent) return
    this.isSilent = isSilent
    clearTimeout(this.#giveUp)
    if (isSilent) this.#giveUp = setTimeout(() => this.#kill(), GIVE_UP_MS).unref()
    for (const { fail, phase, task } of this.#open.values()) {
      task?.progress({ phase: isSilent ? SILENT_PHASE : phase })
      if (isSilent && task === undefined) fail(silentPlace(this.#place))
      if (isSilent && task?.signal.aborted) this.#kill()
    }
  }

  #kill(): void {
    for (const { fail, task } of this.#open.values()) if (task?.signal.aborted) fail(cancelled(this.#place))
    this.#child.kill(this.isSilent ? silentPlace(this.#place) : cancelled(this.#place))
    this.#killed.resolve()
  }
}

const hashOf = (place: string): string => hash('sha256', place).slice(0, 32)

const newRun = (): string => randomBytes(4).toString('hex')

const cancelled = (place: string): GodwitError =>
  new GodwitError({ code: 'CANCELLED', what: `the work on ${place}` })
