/**
 * Distinguishes a repository that hangs from a slow repository: while requests are open and none completes, it sends a
 * tiny probe. Time is counted in ticks of a timer, so a long computation of this process or a suspend of its host is
 * not taken for silence.
 */
import { PLACE_SILENT_MS } from '../../protocols/limits.ts'
import { MARKER, type Objects } from './objects.ts'

const TICKS = 6

export class SilenceWatch {
  readonly #onChange: (isSilent: boolean) => void
  /** The requests in progress, each with a function that probes its storage. */
  readonly #open = new Set<{ readonly probe: () => Promise<unknown> }>()
  #quietTicks = 0
  #isProbing = false

  constructor(onChange: (isSilent: boolean) => void, silentMs = PLACE_SILENT_MS) {
    this.#onChange = onChange
    setInterval(() => this.#tick(), silentMs / TICKS).unref()
  }

  /** Wraps a backup repository's object storage, so that requests that hang are noticed. */
  watch(objects: Objects): Objects {
    // The probe ignores errors, because an error also shows that the storage answers.
    const probe = (): Promise<unknown> =>
      Promise.allSettled([objects.get(MARKER, { start: 0, length: 1 }), objects.probe?.()])
    const watched = <T>(work: Promise<T>): Promise<T> => {
      const request = { probe }
      this.#open.add(request)
      return work.finally(() => {
        this.#open.delete(request)
        this.#heard()
      })
    }
    return {
      ...objects,
      put: (name, content) => watched(objects.put(name, content)),
      create: (name, content) => watched(objects.create(name, content)),
      get: (name, range) => watched(objects.get(name, range)),
      list: (folder, mustExist) => watched(objects.list(folder, mustExist)),
      remove: (name) => watched(objects.remove(name)),
    }
  }

  #tick(): void {
    const [request] = this.#open
    if (request === undefined) return
    if (++this.#quietTicks === TICKS) this.#onChange(true)
    if (this.#isProbing || this.#quietTicks < 2) return
    this.#isProbing = true
    void request.probe().then(() => {
      this.#isProbing = false
      this.#heard()
    })
  }

  #heard(): void {
    if (this.#quietTicks >= TICKS) this.#onChange(false)
    this.#quietTicks = 0
  }
}
